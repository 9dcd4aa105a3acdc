package main

import (
	"fmt"
	"slices"
	"strings"
)

// fullBlocks returns the blocks of bench/README.md, which have the names of the cases and the confidence intervals.
func fullBlocks(all results) map[string]string {
	blocks := map[string]string{
		"setup": renderSetup(all.ofEach(consumerContests())),
		"parts": renderParts(all.ofEach(partContests())),
	}
	for _, c := range consumerContests() {
		blocks[c.name] = renderContest(c, all.of(c.name))
	}
	return blocks
}

// renderSetup lists every distinct value, because contests can be measured separately.
func renderSetup(all results) string {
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

func renderContest(c contest, heats results) string {
	var ratios, cases table
	for _, r := range heats {
		for _, q := range r.Ratios {
			ratios.set(q.Name, r.Broker, q.Ratio.String())
		}
	}
	switch c.details {
	case rateDetails:
		cases = rateTable(heats)
	case storageDetails:
		cases = storageTable(heats)
	case delayDetails:
		cases = delayTable(heats)
	case costDetails:
		cases = costTable(heats)
	case callDetails:
		cases = callTable(heats)
	}
	return ratios.markdown("Ratio") + cases.markdown("Case") + "\n" + renderConditions(heats) + "\n\n"
}

// renderParts puts all contests of the parts into one table.
func renderParts(heats results) string {
	var t table
	for _, r := range heats {
		if r.Contest == delayContest {
			continue // the block "publishing" has its delays
		}
		for _, q := range r.Ratios {
			name, baseline, _ := strings.Cut(q.Name, " / ")
			t.set(q.Name, "Ratio", q.Ratio.String())
			t.set(q.Name, "Case, per second", heats.figure(r.Broker, name, caseResult.rate))
			t.set(q.Name, "Baseline, per second", heats.figure(r.Broker, baseline, caseResult.rate))
		}
	}
	return t.markdown("Case / baseline") + "\n" + renderConditions(heats) + "\n" + renderSetup(heats) + "\n"
}

// rateTable has the counts of the last broker only, because they hardly depend on the broker.
func rateTable(heats results) (t table) {
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, r.Broker+", messages/s", c.rate())
		}
	}
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, "Round trips per message", fmt.Sprintf("%.2f", c.Trips))
			t.set(c.Name, "Statements per message", fmt.Sprintf("%.2f", c.Statements))
		}
	}
	return t
}

func costTable(heats results) (t table) {
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, "Server CPU, µs", withMargin(c.ServerMicros))
			t.set(c.Name, "Round trips", fmt.Sprintf("%.1f", c.Trips))
			t.set(c.Name, "Statements", fmt.Sprintf("%.1f", c.Statements))
		}
	}
	return t
}

func callTable(heats results) (t table) {
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, "Calls in flight", c.calls())
			t.set(c.Name, "Messages/s", c.rate())
			t.set(c.Name, "Memory", c.memory())
			t.set(c.Name, "Round trips per message", fmt.Sprintf("%.1f", c.Trips))
		}
	}
	return t
}

func delayTable(heats results) (t table) {
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, "Commands/s", c.rate())
			t.set(c.Name, "Median delay", c.delay())
		}
	}
	return t
}

// storageTable also has the totals of a service that handles 100 messages a second.
func storageTable(heats results) (t table) {
	for _, r := range heats {
		for _, c := range r.Cases {
			t.set(c.Name, "Disk per record", roughly(c.Disk)+" B")
			t.set(c.Name, "WAL per message", roughly(c.WAL)+" B")
			t.set(c.Name, "Disk for 30 days", c.diskPerMonth())
			t.set(c.Name, "WAL per day", c.walPerDay())
		}
	}
	return t
}

// renderConditions lets the reader see whether a contest was measured on a busy machine.
func renderConditions(heats results) string {
	if len(heats) == 0 {
		return "No results are recorded. `make bench` adds them."
	}
	var rounds []string
	var load float64
	for _, r := range heats {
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
