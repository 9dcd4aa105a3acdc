package pgerr

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
)

func TestClassification(t *testing.T) {
	server := func(code, routine string) error {
		return fmt.Errorf("wrapped: %w", &pgconn.PgError{Code: code, Routine: routine})
	}
	classes := map[string]func(error) bool{"contention": IsContention, "outage": IsOutage, "transient": IsTransient,
		"config": IsConfig, "undefined": IsUndefinedOrDenied, "stale": IsStalePlan}
	for _, c := range []struct {
		err  error
		want string
	}{
		{nil, ""},
		{io.EOF, "transient"},
		{fmt.Errorf("wrapped: %w", NewConfigError("outdated")), "config"},
		{server(DeadlockDetected, ""), "contention transient"},
		{server(LockNotAvailable, ""), "contention transient"},
		{server(ReadOnlyTransaction, ""), "outage transient"},
		{server(DiskFull, ""), "outage transient"},
		{server("57P01", ""), "outage transient"},
		{server("55000", "CheckMyDatabase"), "outage transient"},
		{server("55000", "currval_oid"), ""},
		{server(InsufficientPrivilege, "CheckMyDatabase"), "config undefined"},
		{server(QueryCanceled, ""), "transient"},
		{server(IdleInTransactionTimeout, ""), "transient"},
		{server(TransactionTimeout, ""), ""},
		{server("28P01", ""), "config"},
		{server(UndefinedTable, ""), "config undefined"},
		{server(InsufficientPrivilege, ""), "config undefined"},
		{server(InsufficientPrivilege, "ExecWithCheckOptions"), "config"},
		{server("0A000", "RevalidateCachedQuery"), "stale"},
		{server("08P01", "PortalSetResultFormat"), "stale outage transient"},
		{server(ForeignKeyViolation, ""), ""},
		{&pgconn.PgError{Code: "XX000", Routine: "citus", Message: "could not commit transaction for shard 7 on at least one active node"}, "outage transient"},
		{&pgconn.PgError{Code: "XX000", Routine: "citus", Message: "could not commit transaction on any active node"}, "outage transient"},
		{&pgconn.PgError{Code: "XX000", Routine: "citus", Message: "could not find the shard"}, ""},
	} {
		for name, is := range classes {
			assert.Equal(t, strings.Contains(c.want, name), is(c.err), "%s: %v", name, c.err)
		}
	}
}

func TestPoolerErrorIsAnOutage(t *testing.T) {
	t.Parallel()
	for want, errs := range map[bool][]*pgconn.PgError{
		true:  {{Code: "XX000", Severity: "FATAL"}, {Code: "XX000", Severity: "ERROR"}, {Code: "XX000", Severity: "FATAL", Routine: "auth_failed"}},
		false: {{Code: "XX000", Severity: "ERROR", Routine: "exec_stmt_raise"}, {Code: "28P01", Severity: "FATAL"}},
	} {
		for _, err := range errs {
			if IsOutage(err) != want || IsTransient(err) != want {
				t.Errorf("%+v: want an outage: %v", *err, want)
			}
		}
	}
}
