package gormtx_test

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"
	"gorm.io/gorm"
)

const readSettings = `select concat_ws(' ', coalesce(current_setting('shop.bypass', true), ''), current_setting('role'), current_setting('TimeZone'))`

func TestLocalSettingEndsWithItsTransaction(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	for name, set := range map[string]func(*gorm.DB) error{
		"set local": func(tx *gorm.DB) error { return tx.Exec("set local shop.bypass = 'on'").Error },
		"twice": func(tx *gorm.DB) error {
			return errors.Join(tx.Exec("set local shop.bypass = 'on'").Error, tx.Exec("set local shop.bypass = 'yes'").Error)
		},
		"query": func(tx *gorm.DB) error {
			return tx.Raw("select set_config(?, 'on', true)", "shop.bypass").Scan(new(string)).Error
		},
		"row": func(tx *gorm.DB) error {
			return tx.Raw("select set_config('shop.bypass', 'on', true)").Row().Scan(new(string))
		},
		"role and time zone": func(tx *gorm.DB) error { return tx.Exec("set local time zone 'UTC'; set local role pg_monitor").Error },
		"nested": func(tx *gorm.DB) error {
			return tx.Transaction(func(tx *gorm.DB) error { return tx.Exec("set local shop.bypass = 'on'").Error })
		},
	} {
		var before, inside, after string
		require.NoError(t, f.handle(func(g *gorm.DB) error {
			change := func(tx *gorm.DB) error { return errors.Join(set(tx), tx.Raw(readSettings).Scan(&inside).Error) }
			return errors.Join(g.Raw(readSettings).Scan(&before).Error, g.Transaction(change), g.Raw(readSettings).Scan(&after).Error)
		}), name)
		require.NotEqual(t, before, inside, name)
		require.Equal(t, before, after, name)
	}
}

func TestDeferredTriggerSeesTheSettingsOfItsTransaction(t *testing.T) {
	t.Parallel()
	f := newFixture(t, gorm.Config{})
	f.MustExec(t, `create function %s.check_note() returns trigger language plpgsql as $$ begin
	if new.text = current_setting('shop.forbidden', true) then raise 'forbidden'; end if;
	return null;
end $$;
create constraint trigger check_note after insert on %s.notes initially deferred for each row execute function %s.check_note()`)
	code := func(g *gorm.DB) error {
		write := func(text string) error {
			return g.Transaction(func(tx *gorm.DB) error {
				return errors.Join(add(tx, text), tx.Exec("set local shop.forbidden = 'spam'").Error)
			})
		}
		require.NoError(t, write("a"))
		var refusal *pgconn.PgError
		require.ErrorAs(t, write("spam"), &refusal)
		require.Equal(t, "forbidden", refusal.Message)
		return write("b")
	}
	require.NoError(t, code(f.own))
	require.Equal(t, "a b", f.takeNotes(), "on the own handle")
	require.NoError(t, f.handle(code))
	require.Equal(t, "a b", f.takeNotes())
}
