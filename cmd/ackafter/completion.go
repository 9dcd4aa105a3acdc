package main

import (
	"context"
	"embed"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// completionScripts has one script for each shell. A script knows no command or flag: it passes the words
// before the cursor to completeCommand, so an installed copy stays correct after an upgrade.
//
//go:embed completion
var completionScripts embed.FS

// Installed scripts depend on these two names, and on the output of complete.
const (
	completeCommand = "__complete"
	// completeFiles, as the only candidate, tells the script to complete a file name.
	completeFiles = ":files"
)

func shells() []string { return []string{"bash", "zsh", "fish"} }

func printCompletionScript(_ context.Context, c *invocation) error {
	if err := c.parse(); err != nil {
		return err
	}
	if !slices.Contains(shells(), c.id) {
		return usagef("unknown shell %q%s: choose one of %s", c.id, didYouMean(nearest(c.id, shells())), shells())
	}
	script, err := completionScripts.ReadFile("completion/" + c.id)
	if err != nil {
		return err
	}
	if c.json {
		return c.print(map[string]string{"script": string(script)}, nil)
	}
	_, err = c.stdout.Write(script)
	return err
}

// candidate is a word that the shell can offer.
type candidate struct{ word, description string }

// complete writes a line for each word that can replace the last of args, which may be empty. A tab
// separates the word from its description. complete does not connect to the database.
func complete(ctx context.Context, w io.Writer, args []string) error {
	if len(args) == 0 {
		return nil
	}
	before, current := args[:len(args)-1], args[len(args)-1]
	var out strings.Builder
	for _, c := range candidates(ctx, before, current) {
		if c.word == completeFiles {
			fmt.Fprintln(&out, c.word)
		} else if strings.HasPrefix(c.word, current) {
			fmt.Fprintf(&out, "%s\t%s\n", c.word, c.description)
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// candidates returns what may follow the words before the cursor.
func candidates(ctx context.Context, before []string, current string) []candidate {
	words, _ := splitGlobalFlags(before)
	wantsHelp := len(words) > 0 && isHelp(words[0])
	if wantsHelp {
		words = words[1:]
	}
	flags := globalFlags()
	if len(words) > 0 {
		cmd, _, err := findCommand(words)
		if err != nil {
			return nil
		}
		flags = flagsOf(ctx, cmd)
	}
	switch f := flagAwaitingValue(flags, before, current); {
	case f != nil:
		return valueCandidates(f)
	case strings.HasPrefix(current, "-"):
		return flagCandidates(flags)
	case len(words) == 0 && wantsHelp:
		return commandCandidates()
	case len(words) == 0:
		return append(commandCandidates(), candidate{"help", "list the commands"})
	case len(words) == 1:
		return secondWordCandidates(words[0])
	}
	return nil
}

// flagsOf returns the flags of cmd, which it defines when it is asked for help.
func flagsOf(ctx context.Context, cmd command) *flag.FlagSet {
	silent := process{
		stdout: io.Discard,
		stderr: io.Discard,
		getenv: func(string) string { return "" },
	}
	c := newInvocation(silent, cmd, []string{"--help"})
	_ = cmd.run(ctx, c) // returns flag.ErrHelp
	return c.flags
}

// flagAwaitingValue returns the flag whose value is the current word, or nil.
func flagAwaitingValue(flags *flag.FlagSet, before []string, current string) *flag.Flag {
	if strings.HasPrefix(current, "-") && strings.Contains(current, "=") {
		return flags.Lookup(flagName(current))
	}
	if len(before) == 0 {
		return nil
	}
	previous := before[len(before)-1]
	if !strings.HasPrefix(previous, "-") || strings.Contains(previous, "=") {
		return nil
	}
	f := flags.Lookup(flagName(previous))
	if f == nil {
		return nil
	}
	if placeholder, _ := flag.UnquoteUsage(f); placeholder == "" { // a boolean flag
		return nil
	}
	return f
}

func valueCandidates(f *flag.Flag) []candidate {
	if placeholder, _ := flag.UnquoteUsage(f); placeholder == "file" {
		return []candidate{{word: completeFiles}}
	}
	return nil
}

func flagCandidates(flags *flag.FlagSet) []candidate {
	all := []candidate{{"--help", "show the usage"}}
	flags.VisitAll(func(f *flag.Flag) {
		_, usage := flag.UnquoteUsage(f)
		all = append(all, candidate{"--" + f.Name, usage})
	})
	return all
}

// commandCandidates describes each group by its default command.
func commandCandidates() (all []candidate) {
	for _, cmd := range commands() {
		if !slices.ContainsFunc(all, func(c candidate) bool { return c.word == cmd.group() }) {
			all = append(all, candidate{cmd.group(), cmd.summary})
		}
	}
	return all
}

func secondWordCandidates(group string) (all []candidate) {
	if group == "completion" {
		for _, shell := range shells() {
			all = append(all, candidate{shell, "print the script for " + shell})
		}
	}
	for _, cmd := range commandsOf(group) {
		if sub := cmd.subcommand(); sub != "" {
			all = append(all, candidate{sub, cmd.summary})
		}
	}
	return all
}
