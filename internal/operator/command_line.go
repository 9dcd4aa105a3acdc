package operator

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/ackafter/ackafter/migrations"
)

// CommandLine completes the commands that the CLI and the web UI print, so that a pasted one acts on the same tables.
// The zero value adds no flag.
type CommandLine struct{ flags string }

// NewCommandLine returns the CommandLine for a schema. defaultSchema is that of a command without --schema, or empty
// for migrations.DefaultSchema. databaseURL is empty unless a pasted command would not find it in its environment.
func NewCommandLine(schema, defaultSchema, databaseURL string) CommandLine {
	var l CommandLine
	if schema != migrations.DefaultSchema || (defaultSchema != "" && defaultSchema != schema) {
		l.flags += " --schema " + shellWord(schema)
	}
	if databaseURL != "" {
		l.flags += " --database-url " + printableURL(databaseURL)
	}
	return l
}

// printableURL returns a placeholder if address may contain a password. A command without the flag could reach
// another database, whereas one with the placeholder fails.
func printableURL(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return "URL"
	}
	_, hasPassword := u.User.Password()
	if query := u.Query(); hasPassword || query.Has("password") || query.Has("sslpassword") {
		return "URL"
	}
	return shellWord(address)
}

// argument matches one word of a shell command, with the space before it.
const argument = " (?:'[^']*'|\\\\'|[^ '`])+"

var (
	arguments     = regexp.MustCompile(argument)
	quotedCommand = regexp.MustCompile("`ackafter(?:" + argument + ")+`")
)

// Command adds the flags to a command such as "ackafter message -- ID". It returns any other text unchanged.
func (l CommandLine) Command(command string) string {
	words := arguments.FindAllString(command, -1)
	if l.flags == "" || command != "ackafter"+strings.Join(words, "") || len(words) == 0 {
		return command
	}
	end := slices.IndexFunc(words, func(word string) bool { return word == " --" || word == " >" })
	if end < 0 {
		end = len(words)
	}
	needsNone := func(word string) bool { return word == " help" || word == " --help" || word == " --schema" }
	if slices.ContainsFunc(words[:end], needsNone) {
		return command
	}
	return "ackafter" + strings.Join(slices.Insert(words, end, l.flags), "")
}

// Text applies [CommandLine.Command] to each command that text has between backticks.
func (l CommandLine) Text(text string) string {
	return quotedCommand.ReplaceAllStringFunc(text, func(quoted string) string { return "`" + l.Command(quoted[1:len(quoted)-1]) + "`" })
}
