package architecture

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// testKits create their own schemas and transactions, to observe the library from outside.
const testKits = " internal/sandbox/... consumer/consumertest/... idempotency/idempotencytest"

// ownedJobs lists the jobs that have one implementation. Outside its owners, no line may match the
// pattern of a job. Each example is a line that does.
var ownedJobs = []struct {
	owners, pattern, remedy string
	examples                []string
}{
	{
		owners:  "internal/postgres/pgtext" + testKits,
		pattern: `pgx\.Identifier\{[^{}]*,|"\{schema\}",|(from|into|update|join) %(\[\d\])?s\.\w|[sS]chema ?\+ ?["\x60]\.\w`,
		remedy:  "name a table with pgtext.InSchema or pgtext.Table",
		examples: []string{
			`pgx.Identifier{schema, "steps"}.Sanitize()`,
			`strings.ReplaceAll(sql, "{schema}", quoted)`,
			`select from %[1]s.steps`,
			`"select from " + p.schema + ".steps"`,
		},
	},
	{
		// A session of the inbox keeps its transaction open between calls, and sends its beginning with other statements.
		owners:   "internal/postgres/pgtx inbox/internal/store" + testKits,
		pattern:  `begin isolation level read|pgx\.Begin(Tx)?Func\(|pgx\.TxOptions\{`,
		remedy:   "begin a transaction with a function or constant of pgtx, such as InTx",
		examples: []string{`b.Queue("begin isolation level read committed")`, `pgx.BeginFunc(ctx, conn, f)`, `pool.BeginTx(ctx, pgx.TxOptions{})`},
	},
	{
		owners:   "brokers/nats/takeover.go outbox/internal/dispatch/read_plan.go", // each says why
		pattern:  `(?i)(delay|wait|interval|next)\w* (= min\(2 ?\*|\*= 2\b)`,
		remedy:   "compute a growing delay with package backoff",
		examples: []string{`delay = min(2*delay, time.Minute)`, `w.wait *= 2`},
	},
	{
		owners:   "outbox/internal/dispatch/targets.go",
		pattern:  `(?i)\b(warned|warnedAt|loggedAt|lastWarning) +(time\.Time|map\[|sync\.Map)|warning +sync\.Once`,
		remedy:   "limit a warning with logsample.Throttle or logsample.Throttles",
		examples: []string{`var lastWarning time.Time`, `warned map[string]bool`, `spoolWarning sync.Once`},
	},
	{
		owners:   "internal/util/httpmethod",
		pattern:  `http\.MethodOptions|"OPTIONS"`,
		remedy:   "use httpmethod.IsSafe",
		examples: []string{`case http.MethodGet, http.MethodHead, http.MethodOptions:`},
	},
}

func TestEachJobHasOneImplementation(t *testing.T) {
	t.Parallel()
	code := map[string][]string{}
	for _, file := range productFiles(t) {
		text, err := os.ReadFile(filepath.Join(root, file))
		require.NoError(t, err)
		code[file] = strings.Split(string(text), "\n")
	}
	for _, job := range ownedJobs {
		pattern := regexp.MustCompile(job.pattern)
		for _, example := range job.examples {
			require.Regexp(t, pattern, example)
		}
		for file, lines := range code {
			if matches(job.owners, path.Dir(file)) || matches(job.owners, file) {
				continue
			}
			for i, line := range lines {
				isComment := strings.HasPrefix(strings.TrimSpace(line), "//")
				if !isComment && pattern.MatchString(line) {
					t.Errorf("%s:%d has %q: %s", file, i+1, pattern.FindString(line), job.remedy)
				}
			}
		}
	}
}
