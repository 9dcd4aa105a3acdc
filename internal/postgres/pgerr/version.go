package pgerr

// ErrNoVersion means that the library's tables exist without the rows that record their migrations. The usual remedy
// for missing tables, to migrate, does not help then.
var ErrNoVersion = NewConfigError("the table schema_version is empty, as after pg_dump --schema-only or after truncating all tables: " +
	"if the service has run on this data, copy all rows of the library's schema from the original database; " +
	"for a database that is to start empty, copy the rows of schema_version and features, " +
	"or dump without that schema (pg_dump --exclude-schema) and then migrate")
