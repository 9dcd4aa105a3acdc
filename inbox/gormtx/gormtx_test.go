package gormtx_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"gorm.io/gorm"

	"github.com/ackafter/ackafter/inbox"
	"github.com/ackafter/ackafter/inbox/gormtx"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/outbox"
)

func add(g *gorm.DB, text string) error { return g.Create(&note{Text: text}).Error }

// expect returns nil if err is want, so that the code continues after it.
func expect(err, want error) error {
	if errors.Is(err, want) {
		return nil
	}
	return errors.Join(err, errors.New("an expected error is missing"))
}

// rightCode must leave the notes want, on GORM's own handle and in a handler.
var rightCode = []struct {
	name, want string
	run        func(*gorm.DB) error
}{
	{"a hook refuses a row", "accepted", func(g *gorm.DB) error {
		return errors.Join(expect(g.Create(&reviewedNote{Text: "refused"}).Error, errRefused), g.Create(&reviewedNote{Text: "accepted"}).Error)
	}},
	{"a hook refuses an update", "a", func(g *gorm.DB) error {
		n := reviewedNote{Text: "a"}
		return errors.Join(g.Create(&n).Error, expect(g.Model(&n).Update("text", "refused").Error, errRefused))
	}},
	{"an association fails", "a", func(g *gorm.DB) error {
		return errors.Join(expect(g.Create(&thread{Text: "b", Replies: []reply{{Stars: 6}}}).Error, gorm.ErrCheckConstraintViolated), add(g, "a"))
	}},
	{"a write is refused before its statement", "a", func(g *gorm.DB) error {
		return errors.Join(add(g, "a"), expect(g.Delete(&note{}).Error, gorm.ErrMissingWhereClause))
	}},
	{"a duplicate key in Transaction", "a b", func(g *gorm.DB) error {
		n := note{Text: "a"}
		again := func(tx *gorm.DB) error { return tx.Create(&n).Error }
		return errors.Join(g.Create(&n).Error, expect(g.Transaction(again), gorm.ErrDuplicatedKey), add(g, "b"))
	}},
	{"a nested Transaction", "outer", func(g *gorm.DB) error {
		return g.Transaction(func(tx *gorm.DB) error {
			inner := tx.Transaction(func(tx *gorm.DB) error { return errors.Join(add(tx, "inner"), errRefused) })
			return errors.Join(expect(inner, errRefused), add(tx, "outer"))
		})
	}},
	{"Begin, Commit and Rollback", "kept", func(g *gorm.DB) error {
		first := g.Begin()
		defer first.Rollback()
		if err := errors.Join(add(first, "kept"), first.Commit().Error); err != nil {
			return err
		}
		second := g.Begin()
		return errors.Join(add(second, "undone"), second.Rollback().Error, expect(add(second, "late"), sql.ErrTxDone))
	}},
	{"a read beside a Transaction that fails", "a", func(g *gorm.DB) error {
		undo := func(tx *gorm.DB) error { return errors.Join(add(tx, "undone"), g.Find(&[]note{}).Error, errRefused) }
		return errors.Join(expect(g.Transaction(undo), errRefused), add(g, "a"))
	}},
	{"a chain with two writes", "c", func(g *gorm.DB) error {
		chain := g.Model(&note{}).Where("true")
		return errors.Join(add(g, "a"), chain.Update("text", "b").Error, chain.Update("text", "c").Error)
	}},
	{"CreateInBatches", "a b c", func(g *gorm.DB) error {
		return g.CreateInBatches([]note{{Text: "a"}, {Text: "b"}, {Text: "c"}}, 2).Error
	}},
	{"a session with PrepareStmt", "a b", func(g *gorm.DB) error {
		g = g.Session(&gorm.Session{PrepareStmt: true})
		return errors.Join(add(g, "a"), g.Transaction(func(tx *gorm.DB) error { return add(tx, "b") }))
	}},
}

func TestHandlerGetsTheResultOfTheOwnHandle(t *testing.T) {
	t.Parallel()
	for _, prepare := range []bool{false, true} {
		f := newFixture(t, gorm.Config{TranslateError: true, PrepareStmt: prepare})
		for _, c := range rightCode {
			require.NoError(t, c.run(f.own), c.name)
			require.Equal(t, c.want, f.takeNotes(), "%s, on the own handle", c.name)

			require.NoError(t, f.handle(c.run), c.name)
			require.Equal(t, c.want, f.takeNotes(), c.name)

			errLater := errors.New("the handler fails later")
			require.ErrorIs(t, f.handle(func(g *gorm.DB) error { return errors.Join(c.run(g), errLater) }), errLater)
			require.Empty(t, f.takeNotes(), "%s has left the transaction", c.name)
		}
	}
}

func TestCodeThatASavepointWouldChangeCommitsNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	f.MustExec(t, "create function %s.add_note() returns void language sql as 'insert into %s.notes default values'")
	refuse := func(db *gorm.DB) {
		if n, ok := db.Statement.Dest.(*note); ok && n.Text == "refused by a plugin" {
			_ = db.AddError(errRefused)
		}
	}
	require.NoError(t, f.own.Callback().Create().Before("gorm:after_create").Register("refuse", refuse))
	for want, code := range map[string]func(*gorm.DB){
		"defer its Rollback": func(g *gorm.DB) { _ = add(g.Begin(), "abandoned") },
		"asks for the level serializable": func(g *gorm.DB) {
			_ = g.Transaction(func(tx *gorm.DB) error { return add(tx, "a") }, &sql.TxOptions{Isolation: sql.LevelSerializable})
		},
		"what was written beside": func(g *gorm.DB) {
			_ = g.Transaction(func(*gorm.DB) error { return errors.Join(add(g, "beside"), errRefused) })
		},
		"write that through the transaction": func(g *gorm.DB) {
			_ = g.Transaction(func(*gorm.DB) error { return errors.Join(g.Exec("select add_note()").Error, errRefused) })
		},
		"written beside its transaction": func(g *gorm.DB) {
			first := g.Begin()
			second := g.Begin()
			_ = add(first, "a")
			second.Rollback()
			first.Commit()
		},
		"put the write in Transaction": func(g *gorm.DB) { _ = add(g, "refused by a plugin") },
	} {
		var returned error
		err := f.attempt(func(ctx context.Context, tx pgx.Tx) error {
			returned = f.orm.Run(ctx, tx, func(g *gorm.DB) error {
				require.NoError(t, add(g, "earlier"))
				code(g)
				return nil
			})
			return nil
		})
		require.ErrorContains(t, returned, want)
		require.Error(t, err, want)
		require.Empty(t, f.takeNotes(), want)
	}
	require.Zero(t, f.Processed(t))
}

// A plugin such as dbresolver chooses a pool for each statement that is not in a transaction.
func TestPluginCannotMoveAStatementOutOfTheTransaction(t *testing.T) {
	t.Parallel()
	for _, skip := range []bool{false, true} {
		f := newFixture(t, gorm.Config{SkipDefaultTransaction: skip})
		resolve := func(db *gorm.DB) {
			if _, ok := db.Statement.ConnPool.(gorm.TxCommitter); !ok {
				db.Statement.ConnPool = f.own.ConnPool
			}
		}
		require.NoError(t, f.own.Callback().Create().Before("*").Register("resolve", resolve))
		require.NoError(t, f.own.Callback().Raw().Before("*").Register("resolve", resolve))
		require.ErrorIs(t, f.handle(func(g *gorm.DB) error {
			require.NoError(t, add(g, "created"))
			require.NoError(t, g.Exec("insert into notes (text) values ('raw')").Error)
			return errRefused
		}), errRefused)

		require.ErrorContains(t, f.handle(func(g *gorm.DB) error {
			onPrimary := g.Session(&gorm.Session{Initialized: true})
			resolve(onPrimary)
			return onPrimary.Transaction(func(tx *gorm.DB) error { return add(tx, "on the primary") })
		}), "remove its clause")
		require.Empty(t, f.takeNotes())
	}
}

func TestOnlyAWriteWithAHookOrAnAssociationGetsASavepoint(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	require.NoError(t, f.handle(func(g *gorm.DB) error {
		for range 200 {
			require.NoError(t, add(g, "a"))
		}
		return errors.Join(g.Model(&note{ID: 1}).Update("text", "b").Error, g.Delete(&reviewedNote{ID: 2}).Error)
	}))
	require.Zero(t, f.statements.count("savepoint"))

	require.NoError(t, f.handle(func(g *gorm.DB) error {
		empty := thread{Text: "a"}
		return errors.Join(g.Create(&empty).Error, g.Create([]*thread{{}, {}}).Error, g.Model(&empty).Update("text", "b").Error,
			g.Model(&empty).Updates(note{Text: "c"}).Error, g.Save(&empty).Error, g.Delete(&empty).Error)
	}))
	require.Zero(t, f.statements.count("savepoint"), "no value has replies")
	require.Equal(t, 201, f.Int(t, "select count(*) from %s.notes"))

	answered := func(id int64) *thread { return &thread{ID: id, Replies: []reply{{}}} }
	for name, write := range map[string]func(*gorm.DB) *gorm.DB{
		"hook":   func(g *gorm.DB) *gorm.DB { return g.Create(&reviewedNote{}) },
		"create": func(g *gorm.DB) *gorm.DB { return g.Create(answered(0)) },
		"slice":  func(g *gorm.DB) *gorm.DB { return g.Create([]*thread{{}, answered(0)}) },
		"update": func(g *gorm.DB) *gorm.DB { return g.Model(answered(1)).Update("text", "d") },
		"delete": func(g *gorm.DB) *gorm.DB { return g.Select("Replies").Delete(&thread{ID: 3}) },
	} {
		before := f.statements.count("savepoint")
		require.NoError(t, f.handle(func(g *gorm.DB) error { return write(g).Error }), name)
		require.Equal(t, before+1, f.statements.count("savepoint"), name)
	}
}

func TestTimestampIsReadAsOnTheOwnHandle(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	var want, got struct{ Local, Zoned, Day time.Time }
	const query = "select timestamp '2030-01-02 03:04' as local, timestamptz '2030-01-02 03:04' as zoned, date '2030-01-02' as day"
	require.NoError(t, f.own.Raw(query).Scan(&want).Error)
	require.NoError(t, f.handle(func(g *gorm.DB) error { return g.Raw(query).Scan(&got).Error }))
	require.WithinDuration(t, want.Zoned, want.Local, 0, "GORM's driver no longer applies TimeZone")
	require.WithinDuration(t, want.Local, got.Local, 0)
	require.WithinDuration(t, want.Zoned, got.Zoned, 0)
	require.WithinDuration(t, want.Day, got.Day, 0)
}

func TestNewRejectsAnotherTimeZone(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	other := pgtest.Pool(t, strings.Replace(f.url, "Asia/Shanghai", "America/Lima", 1))
	t.Cleanup(other.Close)
	_, err := gormtx.New(t.Context(), f.own, other)
	require.ErrorContains(t, err, "add TimeZone=Asia/Shanghai")
	_, err = gormtx.New(t.Context(), f.own, f.pool)
	require.NoError(t, err, "a second call for one handle")
}

func TestEventsCanBeWrittenThroughTheSession(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	write := func(g *gorm.DB, topic string) error {
		return outbox.WriteSQL(g.Statement.Context, g.Statement.ConnPool, outbox.Event{Topic: topic})
	}
	require.NoError(t, f.handle(func(g *gorm.DB) error {
		undone := g.Transaction(func(tx *gorm.DB) error { return errors.Join(write(tx, "undone"), errRefused) })
		return errors.Join(expect(undone, errRefused), write(g, "kept"))
	}))
	require.Equal(t, 1, f.Int(t, "select count(*) from %s.outbox"))
	require.Equal(t, 1, f.Int(t, "select count(*) from %s.outbox where aggregatetype = 'kept'"))
}

func TestStrictTxAsGORMsPoolFailsAtTheFirstWrite(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	err := f.attempt(func(ctx context.Context, tx pgx.Tx) error {
		return inbox.WithSQL(ctx, tx, func(tx *sql.Tx) error {
			g := f.own.Session(&gorm.Session{Context: ctx, NewDB: true})
			g.Statement.ConnPool = &inbox.StrictTx{Tx: tx}
			g.Create(&reviewedNote{Text: "refused"})
			return nil
		})
	})
	require.ErrorContains(t, err, "inbox/gormtx")
	require.Empty(t, f.takeNotes())
}

// BenchmarkWrites compares 200 writes in one handler with 200 writes in one of GORM's own transactions.
func BenchmarkWrites(b *testing.B) {
	f := newFixture(b, gorm.Config{})
	ownTransaction := func(code func(*gorm.DB) error) error { return f.own.Transaction(code) }
	for _, c := range []struct {
		name string
		run  func(func(*gorm.DB) error) error
		row  func() any
	}{
		{"own transaction", ownTransaction, func() any { return &note{} }},
		{"handler", f.handle, func() any { return &note{} }},
		{"handler with a hook", f.handle, func() any { return &reviewedNote{} }},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				require.NoError(b, c.run(func(g *gorm.DB) (err error) {
					for i := 0; i < 200 && err == nil; i++ {
						err = g.Create(c.row()).Error
					}
					return err
				}))
			}
		})
	}
}
