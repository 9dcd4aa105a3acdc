package doctor

import (
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestCheckNamesEachRevokedGrant(t *testing.T) {
	t.Parallel()
	for name, uses := range map[string][]string{
		"worker":    {"duplicates", "stale", "timeline", "idempotency", "steps", "outbox", "webhooks"},
		"retention": {"retention"},
		"viewer":    {"viewer"},
		"operator":  {"operator"},
	} {
		t.Run(name, func(t *testing.T) { revokeEachGrant(t, uses) })
	}
}

// grantedDeployment returns a deployment whose role has exactly the grants for uses.
func grantedDeployment(t *testing.T, uses ...string) (Deployment, *pgtest.DB) {
	d, db := deployment(t)
	db.MustExec(t, "create role %s")
	t.Cleanup(func() { db.MustExec(t, "drop owned by %s; drop role %s") })
	d.Pool = connect(t, pgtest.URL(t), func(c *pgx.ConnConfig) { c.RuntimeParams["role"] = db.Schema })
	d.Uses = uses
	db.MustExec(t, strings.Join(d.Grants(db.Schema), "\n"))
	return d, db
}

func revokeEachGrant(t *testing.T, uses []string) {
	d, db := grantedDeployment(t, uses...)
	require.NotRegexp(t, anyProblem, report(t, d))
	c := &checker{Deployment: d, unprepared: d.Pool}
	require.NoError(t, c.privileges(t.Context()))
	require.NotRegexp(t, "grant ", c.findings)

	for _, statement := range d.Grants(db.Schema) {
		parts := regexp.MustCompile(`^grant (.*) on (.*) to`).FindStringSubmatch(statement)
		object := strings.ReplaceAll(parts[2], `"`, "")
		for privilege := range strings.SplitSeq(parts[1], ", ") {
			db.MustExec(t, "revoke "+privilege+" on "+object+" from %s, public") // some tables are readable by all
			c.findings = nil
			require.NoError(t, c.privileges(t.Context()))
			require.Regexp(t, `grant [^;]*`+regexp.QuoteMeta(privilege)+`[^;]* on `+regexp.QuoteMeta(object)+" to", c.findings)
			db.MustExec(t, statement)
		}
	}
}

func TestRowSecurityIsANoteUnlessItHidesRows(t *testing.T) {
	d, db := grantedDeployment(t, "inbox", "steps")
	db.MustExec(t, "alter table %s.failed_messages enable row level security; alter table %s.steps enable row level security")

	findings := report(t, d)

	require.Regexp(t, "(?s)inbox: row-level security applies to failed_messages.*steps: row-level security applies to steps", findings)
	require.NotRegexp(t, anyProblem, findings)
}
