package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/indexes"
	"github.com/ackafter/ackafter/internal/postgres/pgerr"
)

// buildIndexes builds the indexes that the installed migrations skipped because their table was large.
// It relies on the catalog and not on a record of its own, so it also completes a migration tool's work.
func buildIndexes(ctx context.Context, pool *pgxpool.Pool, cfg Config, all []migration) error {
	wanted, err := installedIndexes(ctx, pool, cfg.Schema, all)
	if err != nil {
		return err
	}
	err = indexes.Build(ctx, pool, cfg.Schema, wanted)
	if pgerr.Code(err) == pgerr.InsufficientPrivilege {
		return nil // the role owns the table, but lacks CREATE on the schema
	}
	return err
}

// unbuiltIndexes returns the names of the indexes that buildIndexes would build.
func unbuiltIndexes(ctx context.Context, pool *pgxpool.Pool, cfg Config, all []migration) ([]string, error) {
	wanted, err := installedIndexes(ctx, pool, cfg.Schema, all)
	if err != nil {
		return nil, err
	}
	gaps, err := indexes.Missing(ctx, pool, cfg.Schema, wanted)
	if err != nil {
		return nil, fmt.Errorf("list the indexes: %w", err)
	}
	var names []string
	for _, gap := range gaps {
		if gap.Owned {
			names = append(names, gap.Name)
		}
	}
	return names, nil
}

// installedIndexes returns the indexes that the installed migrations in all add to existing tables.
func installedIndexes(ctx context.Context, db Queryer, schema string, all []migration) ([]indexes.Index, error) {
	features, err := readFeatures(ctx, db, schema)
	if err != nil {
		return nil, fmt.Errorf("read the features: %w", err)
	}
	var wanted []indexes.Index
	for _, m := range all {
		if features.contains(m.feature, m.version) {
			wanted = append(wanted, m.indexes...)
		}
	}
	return wanted, nil
}
