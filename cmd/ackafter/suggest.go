package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// didYouMean returns a parenthesis that suggests name, with a leading space, or "" if name is empty.
func didYouMean(name string) string {
	if name == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %q?)", name)
}

// nearestCommand returns the command that is nearest to an unknown first word, or "". The word may
// also be a global flag, or a subcommand without its group, as in `ackafter retry`.
func nearestCommand(word string) string {
	if strings.HasPrefix(word, "-") {
		return nearestFlag(word, globalFlags())
	}
	firstWords := []string{"help"}
	var lastWords, fullNames []string
	for _, cmd := range commands() {
		firstWords = append(firstWords, cmd.group())
		if sub := cmd.subcommand(); sub != "" {
			lastWords = append(lastWords, sub)
			fullNames = append(fullNames, cmd.name)
		}
	}
	name := nearest(word, slices.Concat(firstWords, lastWords))
	if name == "" || slices.Contains(firstWords, name) {
		return name
	}
	return fullNames[slices.Index(lastWords, name)]
}

// nearestSubcommand returns the full name of the command in group that is nearest to word, or "".
func nearestSubcommand(word, group string) string {
	var names []string
	for _, cmd := range commandsOf(group) {
		names = append(names, cmd.subcommand())
	}
	if name := nearest(word, names); name != "" {
		return group + " " + name
	}
	return ""
}

// nearestFlag returns the flag that is nearest to an argument such as --jsno or -limt=3, or "".
func nearestFlag(arg string, flags *flag.FlagSet) string {
	names := []string{"help"}
	flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if name := nearest(flagName(arg), names); name != "" {
		return "--" + name
	}
	return ""
}

// nearest returns the candidate that typed is most likely a misspelling of, or "" if none is near.
// It ignores case, and prefers the earlier of two equally near candidates. If no spelling is near, it
// returns a candidate that typed abbreviates.
func nearest(typed string, candidates []string) string {
	const (
		maxEdits        = 3
		minAbbreviation = 3
	)
	word := []rune(strings.ToLower(typed))
	limit := min(len(word)/3+1, len(word)/2, maxEdits)
	best := ""
	for _, candidate := range candidates {
		other := []rune(strings.ToLower(candidate))
		if max(len(word)-len(other), len(other)-len(word)) > limit {
			continue
		}
		if edits := editDistance(word, other); edits <= limit {
			best = candidate
			limit = edits - 1
		}
	}
	if best != "" || len(word) < minAbbreviation {
		return best
	}
	for _, candidate := range candidates {
		if strings.Contains(strings.ToLower(candidate), string(word)) {
			return candidate
		}
	}
	return ""
}

// editDistance counts the insertions, deletions, substitutions and swaps of neighbors that turn a into b.
func editDistance(a, b []rune) int {
	d := make([][]int, len(a)+1) // d[i][j] is the distance between a[:i] and b[:j]
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
			if swapped := i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]; swapped {
				d[i][j] = min(d[i][j], 1+d[i-2][j-2])
			}
		}
	}
	return d[len(a)][len(b)]
}
