package migrations

import (
	"io/fs"
	"testing/fstest" // does not import package testing
)

// FS returns the inbox migrations for schema in the format of goose and tern: one file per version,
// such as 001_processed_messages.sql, with both directions. The empty schema means [DefaultSchema],
// whose files are identical to those in the directory migrations/sql. The library's other packages
// also need [FeatureFS].
//
// The result is read-only and safe for concurrent use. An invalid schema name is an error.
func FS(schema string) (fs.FS, error) { return buildFS(schema, inboxFiles, combined) }

// SplitFS is [FS] in the format of golang-migrate and atlas: two files per version, such as
// 001_processed_messages.up.sql and 001_processed_messages.down.sql.
func SplitFS(schema string) (fs.FS, error) { return buildFS(schema, inboxFiles, split) }

// FeatureFS is like [FS], but returns the migrations of every [Feature], from the directory
// migrations/features. Apply them after those of FS, and revert them first. Their numbers also
// start at 001, so the tool needs a separate version table for them.
func FeatureFS(schema string) (fs.FS, error) { return buildFS(schema, featureFiles, combined) }

// SplitFeatureFS is [FeatureFS] in the format of [SplitFS].
func SplitFeatureFS(schema string) (fs.FS, error) { return buildFS(schema, featureFiles, split) }

func combined(m migration) map[string]string { return map[string]string{".sql": m.combined} }

func split(m migration) map[string]string {
	return map[string]string{".up.sql": m.up, ".down.sql": m.down}
}

// buildFS takes a function that returns the files of a migration by the suffix of their names.
func buildFS(schema string, from migrationSet, format func(migration) map[string]string) (fs.FS, error) {
	schema, err := resolveSchema(schema)
	if err != nil {
		return nil, err
	}
	files := fstest.MapFS{}
	for _, m := range load(schema, from) {
		for suffix, text := range format(m) {
			files[m.name+suffix] = &fstest.MapFile{Data: []byte(text), Mode: 0o444}
		}
	}
	return files, nil
}
