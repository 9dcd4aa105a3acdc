// Package sqlscan detects transaction control and settings in SQL text. It matches keywords and does not
// parse statements, so it is cheap enough to run on every statement that a handler sends.
package sqlscan

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// ControlsTransaction reports whether sql may end the transaction or change settings that a chained
// transaction inherits. It has false positives, such as a literal in one of several statements.
//
// A match decides all of the following, so even removing a false positive can change a handler's results:
//
//   - The statement is rejected if [EndsTransaction] matches too.
//   - Its message leaves its batch if [MayAffectBatch] matches too. It then shares neither now(), local settings nor
//     temporary tables with other messages.
//   - Queued statements are sent before the commit instead of with it, and those of QueueOne are not rewritten.
//   - The inbox checks before the commit that the transaction is still its own. It resets the role for that check, so
//     before PostgreSQL 18, deferred triggers run with the worker's role instead of one that the handler has set.
//   - The next transaction starts with BEGIN instead of COMMIT AND CHAIN.
func ControlsTransaction(sql string, args []any) bool {
	if hasRewriter(args) {
		return true
	}
	if isPlain(sql) {
		return false
	}
	// No statement that controls a transaction has parameters. Callers take any text that starts with the word
	// "rollback" for that statement, so it is not accepted as a name.
	if IsNameWithArguments(sql, args) && !StartsWith(sql, "rollback") {
		return false
	}
	for len(sql) > 0 {
		var word string
		word, sql = cutWord(sql)
		if isControlWord(word) {
			return true
		}
	}
	return false
}

// isPlain reports whether sql is one statement that cannot control the transaction, whatever names and literals
// it contains. That includes CALL, because a procedure cannot end a transaction block.
func isPlain(sql string) bool {
	return StartsWith(sql, "select", "insert", "update", "delete", "merge", "with", "call", "lock") &&
		!mayHaveSeveralStatements(sql) && !mentionsName(sql, "set", "config")
}

func mayHaveSeveralStatements(sql string) bool {
	return strings.Contains(strings.TrimRight(sql, "; \t\r\n"), ";")
}

// IsNameWithArguments reports whether sql can only be the name of a prepared statement: it has arguments, but no
// placeholder for them.
func IsNameWithArguments(sql string, args []any) bool {
	args = withoutOptions(args)
	if len(args) == 0 {
		return false
	}
	_, rewrites := args[0].(pgx.QueryRewriter)
	return !rewrites && !strings.ContainsAny(sql, "$;")
}

// withoutOptions removes pgx's options, which precede the arguments.
func withoutOptions(args []any) []any {
	for i, arg := range args {
		switch arg.(type) {
		case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID:
		default:
			return args[i:]
		}
	}
	return nil
}

// hasRewriter reports whether an argument can replace the SQL text.
func hasRewriter(args []any) bool {
	for _, arg := range args {
		switch arg.(type) {
		case pgx.NamedArgs, pgx.StrictNamedArgs:
		case pgx.QueryRewriter:
			return true
		}
	}
	return false
}

func isLetter(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' }

// isControlWord includes "begin" because BEGIN READ ONLY takes effect inside a transaction, and
// "transaction" to cover settings such as transaction_isolation.
func isControlWord(word string) bool {
	for _, control := range [...]string{"end", "abort", "begin", "commit", "prepare", "rollback", "transaction"} {
		if len(word) == len(control) && strings.EqualFold(word, control) {
			return true
		}
	}
	return false
}

// EndsTransaction reports whether the first statement of sql ends the transaction. It also does so for
// a name such as commit_tx, under which that statement may have been prepared.
func EndsTransaction(sql string) bool {
	var words [3]string
	for i := range words {
		words[i], sql = NextWord(sql)
	}
	is := func(i int, word string) bool { return strings.EqualFold(words[i], word) }
	switch {
	case is(0, "commit"), is(0, "end"), is(0, "abort"):
		return true
	case is(0, "prepare"):
		return is(1, "transaction")
	case is(0, "rollback"): // [work | transaction] to savepoint
		return !is(1, "to") && !is(2, "to")
	}
	return false
}

// MayAffectBatch reports whether sql may commit or undo the work of other messages in the same
// transaction, including by a rollback to one of their savepoints. It has false positives.
func MayAffectBatch(sql string, args []any) bool {
	if hasRewriter(args) {
		return true
	}
	multiStatement := mayHaveSeveralStatements(sql)
	for len(sql) > 0 {
		var word string
		word, sql = cutWord(sql)
		switch {
		case strings.EqualFold(word, "commit"), strings.EqualFold(word, "prepare"), strings.EqualFold(word, "rollback"):
			return true
		case multiStatement && (strings.EqualFold(word, "end") || strings.EqualFold(word, "abort")):
			return true
		}
	}
	return false
}

// cutWord splits sql at the first byte that is not a letter, and drops that byte.
func cutWord(sql string) (word, rest string) {
	n := 0
	for n < len(sql) && isLetter(sql[n]) {
		n++
	}
	return sql[:n], sql[min(n+1, len(sql)):]
}

// NextWord skips white space, comments and semicolons, and splits sql after the next word.
func NextWord(sql string) (word, rest string) {
	sql = skipBlank(sql, "; \t\r\n\f\v")
	word, _ = cutWord(sql)
	return word, sql[len(word):]
}

// skipBlank removes comments and the bytes of blank from the start of sql.
func skipBlank(sql, blank string) string {
	for {
		sql = strings.TrimLeft(sql, blank)
		switch {
		case strings.HasPrefix(sql, "--"):
			n := strings.IndexAny(sql, "\r\n") // either one ends the comment
			if n < 0 {
				return ""
			}
			sql = sql[n:]
		case strings.HasPrefix(sql, "/*"):
			sql = skipComment(sql)
		default:
			return sql
		}
	}
}

// skipComment removes the block comment at the start of sql. Such comments can be nested.
func skipComment(sql string) string {
	depth := 0
	for i := 0; i+1 < len(sql); i++ {
		switch sql[i : i+2] {
		case "/*":
			depth++
			i++
		case "*/":
			depth--
			i++
			if depth == 0 {
				return sql[i+1:]
			}
		}
	}
	return ""
}

// MentionsSavepoint reports whether sql contains "savepoint", even in a literal or comment.
func MentionsSavepoint(sql string) bool {
	const word = "savepoint"
	for i := 0; i+len(word) <= len(sql); i++ {
		if v := sql[i+2]; (v == 'v' || v == 'V') && strings.EqualFold(sql[i:i+len(word)], word) {
			return true
		}
	}
	return false
}

// StartsWith reports whether one of keywords is the first word of sql, ignoring case and comments.
func StartsWith(sql string, keywords ...string) bool {
	word, rest := NextWord(sql)
	if rest != "" && isNameByte(rest[0]) { // as in insert_payment, the name of a prepared statement
		return false
	}
	return slices.ContainsFunc(keywords, func(keyword string) bool { return strings.EqualFold(word, keyword) })
}

// SetsSearchPath reports whether sql may set search_path with SET or set_config. It has false positives,
// and does not see a setting inside a function.
func SetsSearchPath(sql string, args []any) bool {
	if mentionsName(sql, "search", "path") {
		return true
	}
	return slices.ContainsFunc(args, func(arg any) bool { return arg == "search_path" }) && mentionsName(sql, "set", "config")
}

// SetsLockTimeout is like SetsSearchPath for lock_timeout.
func SetsLockTimeout(sql string, args []any) bool {
	if mentionsName(sql, "lock", "timeout") {
		return true
	}
	return slices.ContainsFunc(args, func(arg any) bool { return arg == "lock_timeout" }) && mentionsName(sql, "set", "config")
}

// mentionsName reports whether sql contains before, an underscore and after, ignoring case.
func mentionsName(sql, before, after string) bool {
	for {
		head, tail, found := strings.Cut(sql, "_")
		if !found {
			return false
		}
		if strings.EqualFold(head[max(0, len(head)-len(before)):], before) && strings.EqualFold(tail[:min(len(tail), len(after))], after) {
			return true
		}
		sql = tail
	}
}
