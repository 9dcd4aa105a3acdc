package sqlfile

import (
	"regexp"
	"slices"
	"strings"
)

const (
	lineWidth  = 110
	indentUnit = "    "
)

// A node is a word, a quoted text, a comma, a semicolon, or a group in parentheses.
type node struct {
	text        string // of a group, on one line
	spaceBefore bool
	group       []node
}

var token = regexp.MustCompile(`^(\s*)('[^']*'|"[^"]*"|[(),;]|[^\s(),;'"]+)`)

// format lays out sql. The result does not depend on the line breaks and indentation of sql.
func format(sql string) string {
	nodes, _ := parse(sql)
	return layOut(nodes, "", 0)
}

// parse returns the nodes up to the end of sql or an unmatched closing parenthesis, and what follows that.
func parse(sql string) (nodes []node, rest string) {
	for {
		match := token.FindStringSubmatch(sql)
		if match == nil {
			return nodes, ""
		}
		sql = sql[len(match[0]):]
		n := node{text: match[2], spaceBefore: match[1] != ""}
		switch n.text {
		case ")":
			return nodes, sql
		case "(":
			n.group, sql = parse(sql)
			n.text = "(" + oneLine(n.group) + ")"
		}
		nodes = append(nodes, n)
	}
}

func oneLine(nodes []node) string {
	var line strings.Builder
	for i, n := range nodes {
		if i > 0 && n.spaceBefore {
			line.WriteByte(' ')
		}
		line.WriteString(n.text)
	}
	return line.String()
}

// breaks lists the places where a line may end, from the most to the least preferred. Each reports
// whether a line may begin with the last of the given nodes.
var breaks = []func(nodes []node) bool{
	startsClause,
	func(nodes []node) bool { return fromEnd(nodes, 1) == "," },
	func(nodes []node) bool { return fromEnd(nodes, 0) == "or" && !within(nodes, "case", "end") },
	func(nodes []node) bool {
		return fromEnd(nodes, 0) == "and" && !within(nodes, "case", "end") && !within(nodes, "between", "and")
	},
	func(nodes []node) bool { return slices.Contains([]string{"when", "else", "||"}, fromEnd(nodes, 0)) },
	func(nodes []node) bool { return slices.Contains([]string{"and", "or", "then"}, fromEnd(nodes, 0)) },
}

func fromEnd(nodes []node, n int) string { return nodes[len(nodes)-1-n].text }

func startsClause(nodes []node) bool {
	previous := fromEnd(nodes, 1)
	switch fromEnd(nodes, 0) {
	case "select", "insert", "delete", "values", "set", "where", "group", "having", "order", "limit", "union", "returning", "on", "table":
		return true
	case "from":
		return previous != "delete" && previous != "distinct"
	case "update":
		return !slices.Contains([]string{"for", "key", "do"}, previous)
	}
	return previous == ";"
}

// within reports whether the last node follows the word opener, without the word closer in between.
func within(nodes []node, opener, closer string) bool {
	for _, n := range slices.Backward(nodes[:len(nodes)-1]) {
		if n.text == opener || n.text == closer {
			return n.text == opener
		}
	}
	return false
}

// layOut returns the lines for nodes, using breaks[level:].
func layOut(nodes []node, indent string, level int) string {
	if line := indent + oneLine(nodes); len(line) <= lineWidth {
		return line
	}
	if level == len(breaks) {
		return openGroups(nodes, indent)
	}
	continued := indent
	if level > 0 && !isList(nodes, level) {
		continued += indentUnit
	}
	var lines []string
	start := 0
	for end := 1; end <= len(nodes); end++ {
		if end < len(nodes) && !breaks[level](nodes[start:end+1]) {
			continue
		}
		lines = append(lines, layOut(nodes[start:end], indent, level+1))
		indent = continued
		start = end
	}
	return strings.Join(lines, "\n")
}

// isList reports whether nodes are split at commas into equal parts, such as arguments or the queries of a "with".
func isList(nodes []node, level int) bool {
	return level == 1 && !slices.Contains([]string{"select", "from", "set", "order", "group", "returning"}, nodes[0].text)
}

// openGroups puts the content of each long group on lines of its own.
func openGroups(nodes []node, indent string) string {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		if n.group != nil && len(n.text) > lineWidth/3 {
			nodes[i].text = "(\n" + layOut(n.group, indent+indentUnit, 0) + "\n" + indent + ")"
		}
	}
	return indent + oneLine(nodes)
}
