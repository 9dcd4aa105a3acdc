package sqlscan

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// SessionChange returns the first SET without LOCAL in sql, or set_config whose last argument is false, or else "".
// The result has no string values, which may be secrets. It does not see a setting inside a function.
func SessionChange(sql string, args []any) (statement string) {
	maySet := StartsWith(sql, "set") || mayHaveSeveralStatements(sql) || mentionsName(sql, "set", "config")
	if !maySet || IsNameWithArguments(sql, args) {
		return ""
	}
	return findSessionChange(sql, args, ";")
}

// findSessionChange scans sql, in which a statement can begin after each of separators.
func findSessionChange(sql string, args []any, separators ...string) (statement string) {
	for previous := ";"; sql != "" && statement == ""; {
		var token string
		token, sql = nextToken(sql)
		switch quote := dollarQuote(token); {
		case isOneOf(token, "set") && isOneOf(previous, separators...):
			statement = readSet(sql)
		case isOneOf(token, "set_config"):
			statement = readSetConfig(sql, withoutOptions(args))
		case quote != "" && isOneOf(previous, "do", "plpgsql"): // DO [LANGUAGE plpgsql] body
			body := strings.TrimSuffix(token[len(quote):], quote)
			statement = findSessionChange(body, nil, ";", "begin", "then", "else", "loop")
		}
		previous = token
	}
	return statement
}

// maxTokens limits how far a statement is read from each keyword, which keeps a scan linear.
const maxTokens = 200

// readSet takes the text after SET. It returns "" unless the setting outlives the transaction.
func readSet(sql string) string {
	var tokens []string
	for rest := sql; len(tokens) < maxTokens; {
		var token string
		token, rest = nextToken(rest)
		if token == "" || token == ";" {
			break
		}
		if token[0] == '\'' || token[0] == '$' || isEscapeString(token) {
			tokens = append(tokens, "…")
			break
		}
		tokens = append(tokens, token)
	}
	if len(tokens) == 0 || isOneOf(tokens[0], "local", "transaction", "constraints") {
		return ""
	}
	return "set " + strings.NewReplacer(" . ", ".", " ,", ",").Replace(strings.Join(tokens, " "))
}

// readSetConfig takes the text after set_config. It returns "" unless the last argument is false.
func readSetConfig(sql string, args []any) string {
	open, sql := nextToken(sql)
	if open != "(" {
		return ""
	}
	name, sql := nextToken(sql)
	depth := 0
	commas := 0
	for range maxTokens {
		var token string
		token, sql = nextToken(sql)
		switch {
		case token == "(", token == "[":
			depth++
		case token == ")", token == "]":
			depth--
		case token == "," && depth == 0:
			commas++
		}
		if token == "" || depth < 0 || commas == 2 {
			break
		}
	}
	isLocal, _ := nextToken(sql)
	if commas != 2 || !isOneOf(valueOf(isLocal, args), "false", "f", "off", "no", "0") {
		return ""
	}
	return "set_config('" + valueOf(name, args) + "', …, false)"
}

func isOneOf(token string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(token, word) })
}

// valueOf returns the text of a literal, or of a parameter that is a string or a bool. It returns any other token as it is.
func valueOf(token string, args []any) string {
	n, err := strconv.Atoi(strings.TrimPrefix(token, "$"))
	isParameter := err == nil && token[0] == '$' && 1 <= n && n <= len(args)
	if !isParameter {
		return strings.Trim(token, "'")
	}
	switch arg := args[n-1].(type) {
	case string:
		return arg
	case bool:
		return strconv.FormatBool(arg)
	}
	return token
}

// nextToken skips white space and comments, and splits sql after a name, a parameter, a quoted text or one other byte.
func nextToken(sql string) (token, rest string) {
	sql = skipBlank(sql, " \t\r\n\f\v")
	if sql == "" {
		return "", ""
	}
	n := 1
	switch quote := dollarQuote(sql); {
	case isEscapeString(sql):
		n = len(escapeString.FindString(sql))
	case quote != "" || sql[0] == '\'' || sql[0] == '"': // a doubled quote yields two tokens
		quote = cmp.Or(quote, sql[:1])
		_, after, _ := strings.Cut(sql[len(quote):], quote)
		n = len(sql) - len(after)
	case isNameByte(sql[0]):
		for n < len(sql) && isNameByte(sql[n]) {
			n++
		}
	}
	return sql[:n], sql[n:]
}

var escapeString = regexp.MustCompile(`(?s)^[eE]'(\\.|''|[^'\\])*'?`)

func isEscapeString(sql string) bool {
	return strings.HasPrefix(sql, "e'") || strings.HasPrefix(sql, "E'")
}

// dollarQuote returns the delimiter with which sql begins, such as $$ or $body$, or "" if there is none.
func dollarQuote(sql string) string {
	for n := 1; n < len(sql) && sql[0] == '$' && isNameByte(sql[n]); n++ {
		if sql[n] == '$' {
			return sql[:n+1]
		}
	}
	return ""
}

func isNameByte(b byte) bool {
	return isLetter(b) || ('0' <= b && b <= '9') || b == '_' || b == '$' || b >= 0x80
}
