package main

import (
	"fmt"
	"slices"
	"strings"
)

// chart draws the contest "throughput" with one worker: a bar for each rate, and a line for its interval.
func chart(all []heatResult) string {
	const left, width, bar = 130, 540, 22
	var b strings.Builder
	y := 10
	for _, r := range all {
		if r.Contest != "throughput" || r.Workers != 1 {
			continue
		}
		most := 1.0
		for _, c := range r.Cases {
			most = max(most, c.PerSecond.High)
		}
		x := func(rate float64) int { return left + int(rate/most*width) }
		fmt.Fprintf(&b, `<text x="10" y="%d" font-weight="bold">%s, 1 worker, messages per second</text>`+"\n", y+14, r.Broker)
		y += 26
		for _, c := range r.Cases {
			rate := c.PerSecond
			fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end">%s</text>`, left-8, y+14, c.Name)
			fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`, left, y, x(rate.Value)-left, bar-4, colorOf(c.Name))
			fmt.Fprintf(&b, `<path d="M%d %dH%d" stroke="black"/>`, x(rate.Low), y+9, x(rate.High))
			fmt.Fprintf(&b, `<text x="%d" y="%d">%s</text>`+"\n", x(rate.High)+6, y+14, roughly(rate.Value))
			y += bar
		}
		y += 16
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="780" height="%d" font-family="sans-serif" font-size="13">`+"\n"+
		`<rect width="100%%" height="100%%" fill="white"/>`+"\n%s</svg>\n", y, b.String())
}

// colorOf returns blue for this library, and gray for the others.
func colorOf(name string) string {
	if slices.ContainsFunc(allCases(), func(c benchCase) bool { return c.Name == name && c.Kind == kindRunner }) {
		return "#4c9aff"
	}
	return "#bdc1c6"
}
