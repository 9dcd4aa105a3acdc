package steps

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/optional"
	"github.com/ackafter/ackafter/internal/postgres/pgtx"
)

// features lists the optional parts of the schema that a worker can use. Each came with a later migration
// than the table steps. Steps work without it if that migration or a privilege is missing.
type features struct {
	fingerprint bool // steps.input_fingerprint, which identifies an input whatever the order of its JSON members
	origin      bool // steps.operation_id and origin_*: the message or request that made the last call
	users       bool // steps.used_by: the other messages and requests that depend on the step
	uses        bool // the table step_uses, which shows whether a handler has committed with the result
}

// featureDetector finds the features of a schema, which can change while a worker runs. It caches them.
// It is safe for concurrent use.
type featureDetector struct {
	fingerprint, origin, users, uses *optional.Switch
}

func newFeatureDetector(schema string) featureDetector {
	return featureDetector{
		fingerprint: optional.NewSwitch(schema, "ignoring the order of JSON members in a step's input", pgtx.Grants{"steps": "select (input_fingerprint)"}),
		origin:      optional.NewSwitch(schema, "recording the origin of a step", pgtx.Grants{"steps": "select (operation_id)"}),
		users:       optional.NewSwitch(schema, "recording every user of a step", pgtx.Grants{"steps": "select (used_by)"}),
		uses:        optional.NewSwitch(schema, "recording which steps have committed", pgtx.StepUsesGrants),
	}
}

// detect returns the current features. It logs a warning when it first finds one missing.
func (d featureDetector) detect(ctx context.Context, pool *pgxpool.Pool, log *slog.Logger) (f features, err error) {
	f.fingerprint, err = d.fingerprint.On(ctx, pool, log)
	if err != nil {
		return f, err
	}
	f.origin, err = d.origin.On(ctx, pool, log)
	if err != nil {
		return f, err
	}
	f.users, err = d.users.On(ctx, pool, log)
	if err != nil {
		return f, err
	}
	f.uses, err = d.uses.On(ctx, pool, log)
	return f, err
}

// observe takes the result of a statement. After an error about a missing table, column or privilege,
// detect reads the catalog again.
func (d featureDetector) observe(err error) {
	for _, s := range [...]*optional.Switch{d.fingerprint, d.origin, d.users, d.uses} {
		s.Observe(err)
	}
}
