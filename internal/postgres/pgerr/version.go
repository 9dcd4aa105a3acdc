package pgerr

// ErrNoVersion means that the library's tables exist without the rows that record their migrations. The usual remedy
// for missing tables, to migrate, does not help then.
var ErrNoVersion = NewConfigError("the table schema_version is empty, as after pg_dump --schema-only or after truncating all tables: " +
	"create the database again without the library's schema (pg_dump --exclude-schema) and then migrate, " +
	"or copy the rows of schema_version and features from the original database")
