package steps

import (
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/operation/origin"
	"github.com/ackafter/ackafter/internal/postgres/steprow"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/sqlfile"
)

// optionalParts lists what a schema may lack. Each has statements that hide it and bring it back.
var optionalParts = []struct{ hide, restore string }{
	{`alter table %s.steps rename input_fingerprint to x1`, `alter table %s.steps rename x1 to input_fingerprint`},
	{`alter table %s.steps rename operation_id to x2`, `alter table %s.steps rename x2 to operation_id`},
	{`alter table %s.steps rename used_by to x3`, `alter table %s.steps rename x3 to used_by`},
	{`alter table %s.step_uses rename to x4`, `alter table %s.x4 rename to step_uses`},
}

func TestStatementsFile(t *testing.T) {
	t.Parallel()
	db := pgtest.New(t)
	f := sqlfile.New(db)
	sent := sqlfile.NewRecorder(t, db)
	cfg := Config{Schema: db.Schema, DatabaseTimeout: time.Minute}.withDefaults()
	cfg.Logger = slog.New(slog.DiscardHandler)
	request := steprow.User{Name: "charge", ID: "key", Tenant: "tenant", Expires: time.Now()}
	ctx := origin.NewContext(t.Context(), origin.Origin{Operation: "00000000-0000-0000-0000-000000000000", Name: "billing", ID: "m1"})

	// The statements must run on every schema, but the file shows only the current one and the oldest.
	onCurrent := func(name, part string) { f.Add(name, sent.Last(t, part)) }
	onOldest := func(name, part string) { f.AddVariant(name, "oldest schema", sent.Last(t, part)) }
	onOther := func(string, string) {}

	// Each bit of absent stands for one of optionalParts.
	for absent := range 1 << len(optionalParts) {
		var restore []string
		for i, part := range optionalParts {
			if absent&(1<<i) != 0 {
				db.MustExec(t, part.hide)
				restore = append(restore, part.restore)
			}
		}
		add := onOther
		switch len(restore) {
		case 0:
			add = onCurrent
		case len(optionalParts):
			add = onOldest
		}
		steps := newTable(sent.Pool, cfg)

		r, err := steps.load(ctx, rowID{"scope", strconv.Itoa(absent), "step"})
		require.NoError(t, err)
		add("load", "from (select) one")

		r.users = []steprow.User{request}
		r.newlyAwaited = done
		require.NoError(t, steps.save(ctx, &r, started))
		add("save", "insert into")

		r.origin = request
		require.NoError(t, steps.saveUsers(ctx, &r, request))
		add("saveUsers", "set revision = revision + 1")

		for _, sql := range restore {
			db.MustExec(t, sql)
		}
	}

	store := newStore(sent.Pool, cfg)
	steps := store.table
	r, err := steps.load(ctx, rowID{"scope", "id", "step"})
	require.NoError(t, err)
	r.newlyAwaited = undone
	require.NoError(t, steps.save(ctx, &r, undoing))
	f.AddVariant("save", "compensation", sent.Last(t, "insert into"))

	require.NoError(t, steps.confirm(ctx, &r))
	f.Add("confirm", sent.Last(t, "revision = $4"))

	f.Add("recordUse", steprow.Use{Schema: db.Schema}.InsertSQL())
	require.NoError(t, steps.sweep(ctx, time.Now()))
	f.Add("sweepUses", sent.Last(t, "delete from"))

	_, err = steps.otherStepWasCalled(ctx, r.id)
	require.NoError(t, err)
	f.Add("otherStepWasCalled", sent.Last(t, "step <> $3"))

	r.origin = request
	addOrphanStatements := func(add func(name, part string)) {
		_, err := steps.orphans(ctx, 0)
		require.NoError(t, err)
		add("orphans", "order by started_at")

		tx, err := sent.Begin(ctx)
		require.NoError(t, err)
		defer func() { require.NoError(t, tx.Rollback(ctx)) }()
		require.ErrorIs(t, steps.claimRequests(ctx, tx, &r), ErrSuperseded)
		add("claimRequest", "insert into")
		add("isOrphan", "select exists")
	}
	addOrphanStatements(onCurrent)
	db.MustExec(t, `alter table %s.api_idempotency rename rolled_back to x5`)
	addOrphanStatements(onOther)
	db.MustExec(t, `alter table %s.steps rename used_by to x3`)
	addOrphanStatements(onOldest)
	db.MustExec(t, `alter table %s.api_idempotency rename x5 to rolled_back`)
	addOrphanStatements(onOther)
	db.MustExec(t, `alter table %s.steps rename x3 to used_by`)

	f.Check(t)
}
