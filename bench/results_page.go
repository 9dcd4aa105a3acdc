package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// The text between two markers is generated. The rest of a page is maintained manually.
const (
	blockBegin = "<!-- begin generated: make bench, %s -->\n"
	blockEnd   = "<!-- end generated -->\n"
)

func pagePaths() []string { return []string{"README.md", "../docs/scaling.md", "../docs/peers.md"} }

func updatePages(all []heatResult) error {
	for _, path := range pagePaths() {
		page, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		updated, err := renderPage(string(page), all)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if err := os.WriteFile(path, []byte(updated), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// renderPage replaces the generated blocks that page has: one per contest, and one named "setup".
func renderPage(page string, all []heatResult) (string, error) {
	blocks := map[string]string{"setup": renderSetup(all)}
	for _, c := range allContests() {
		results := slices.DeleteFunc(slices.Clone(all), func(r heatResult) bool { return r.Contest != c.name })
		blocks[c.name] = renderContest(c, results)
	}
	for name, text := range blocks {
		begin := fmt.Sprintf(blockBegin, name)
		before, rest, found := strings.Cut(page, begin)
		if !found {
			continue
		}
		_, after, found := strings.Cut(rest, blockEnd)
		if !found {
			return "", fmt.Errorf("the marker %q must be followed by %q", begin, blockEnd)
		}
		page = before + begin + text + blockEnd + after
	}
	return page, nil
}

// renderSetup lists every distinct value, because contests can be measured separately.
func renderSetup(all []heatResult) string {
	var dates, commits, machines, versions []string
	for _, r := range all {
		dates = appendNew(dates, r.Setup.Date)
		commits = appendNew(commits, r.Setup.Commit)
		machines = appendNew(machines, r.Setup.Machine)
		versions = appendNew(versions, r.Setup.Versions...)
	}
	return fmt.Sprintf("Measured on %s at commit %s, on %s.\nVersions: %s.\n",
		strings.Join(dates, " and "), strings.Join(commits, " and "), strings.Join(machines, " and "), strings.Join(versions, ", "))
}

func appendNew(list []string, values ...string) []string {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}

func renderContest(c contest, results []heatResult) string {
	var ratios, cases table
	for _, r := range results {
		for _, q := range r.Ratios {
			ratios.set(q.Name, r.Broker, q.Ratio.String())
		}
	}
	switch c.details {
	case rateDetails:
		cases = rateTable(results)
	case storageDetails:
		cases = storageTable(results)
	case delayDetails:
		cases = delayTable(results)
	}
	return ratios.markdown("Ratio") + cases.markdown("Case") + "\n" + renderConditions(results) + "\n\n"
}

// rateTable has the counts of the last broker only, because they hardly depend on the broker.
func rateTable(results []heatResult) (t table) {
	for _, r := range results {
		for _, c := range r.Cases {
			t.set(c.Name, r.Broker+", messages/s", c.rate())
		}
	}
	for _, r := range results {
		for _, c := range r.Cases {
			t.set(c.Name, "Round trips per message", fmt.Sprintf("%.2f", c.Trips))
			t.set(c.Name, "Statements per message", fmt.Sprintf("%.2f", c.Statements))
		}
	}
	return t
}

func delayTable(results []heatResult) (t table) {
	for _, r := range results {
		for _, c := range r.Cases {
			t.set(c.Name, "Commands/s", c.rate())
			t.set(c.Name, "Median delay", c.delay())
		}
	}
	return t
}

// storageTable also has the totals of a service that handles 100 messages a second.
func storageTable(results []heatResult) (t table) {
	const perDay, gigabyte = 100 * 24 * 60 * 60, 1e9
	for _, r := range results {
		for _, c := range r.Cases {
			t.set(c.Name, "Disk per record", roughly(c.Disk)+" B")
			t.set(c.Name, "WAL per message", roughly(c.WAL)+" B")
			t.set(c.Name, "Disk for 30 days", fmt.Sprintf("%.0f GB", 30*perDay*c.Disk/gigabyte))
			t.set(c.Name, "WAL per day", fmt.Sprintf("%.0f GB", perDay*c.WAL/gigabyte))
		}
	}
	return t
}

// renderConditions lets the reader see whether a contest was measured on a busy machine.
func renderConditions(results []heatResult) string {
	if len(results) == 0 {
		return "No results are recorded. `make bench` adds them."
	}
	var rounds []string
	var load float64
	for _, r := range results {
		rounds = appendNew(rounds, fmt.Sprint(r.Rounds))
		load = max(load, r.Load)
	}
	return fmt.Sprintf("Rounds: %s. Load average: up to %.0f.", strings.Join(rounds, " or "), load)
}

// table has its rows and columns in the order of their first cells. The zero value is empty.
type table struct {
	rows, columns []string
	cells         map[[2]string]string
}

func (t *table) set(row, column, text string) {
	if t.cells == nil {
		t.cells = map[[2]string]string{}
	}
	t.rows = appendNew(t.rows, row)
	t.columns = appendNew(t.columns, column)
	t.cells[[2]string{row, column}] = text
}

func (t *table) markdown(title string) string {
	if len(t.rows) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n| %s | %s |\n|%s\n", title, strings.Join(t.columns, " | "), strings.Repeat("---|", 1+len(t.columns)))
	for _, row := range t.rows {
		fmt.Fprintf(&b, "| %s |", row)
		for _, column := range t.columns {
			fmt.Fprintf(&b, " %s |", t.cells[[2]string{row, column}])
		}
		b.WriteString("\n")
	}
	return b.String()
}
