package soak

import (
	"fmt"
	"slices"
	"strings"
)

// curves are the time series of one broker.
type curves struct {
	deliveries, effects, duplicates []point // per second
	memory, goroutines              []point
	kills                           []float64 // when
}

// The chart, in pixels.
const (
	chartLeft, chartWidth   = 60, 1000
	panelHeight, panelSpace = 130, 46
)

// serverColours shade the downtime of each server.
var serverColours = []struct{ server, colour string }{{"postgresql", "#f9ab00"}, {"rabbitmq", "#ea4335"}, {"kafka", "#9334e6"}}

// line is one curve of a panel.
type line struct {
	name, colour string
	points       []point
}

// chart draws all panels on one time axis, with the relevant restarts in the background.
func (r *Report) chart() string {
	end := r.Seconds
	for _, l := range r.Lanes {
		if points := l.curves.deliveries; len(points) > 0 {
			end = max(end, points[len(points)-1].at)
		}
	}
	var panels []string
	var memory, goroutines []line
	for i, l := range r.Lanes {
		c := l.curves
		panels = append(panels, ticks(c.kills, end)+panel(l.Broker+", per second", end, r.restartsOf("postgresql", l.Broker),
			line{"deliveries", "#9aa0a6", c.deliveries}, line{"effects", "#1a73e8", c.effects}, line{"duplicates", "#d93025", c.duplicates}))
		colour := []string{"#1a73e8", "#188038"}[i%2]
		memory = append(memory, line{l.Broker, colour, c.memory})
		goroutines = append(goroutines, line{l.Broker, colour, c.goroutines})
	}
	panels = append(panels, panel("memory of the workers that were never killed, MiB", end, r.Restarts, memory...),
		panel("their goroutines", end, r.Restarts, goroutines...))

	var b strings.Builder
	height := len(panels)*(panelHeight+panelSpace) + 40
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">`+"\n",
		chartLeft+chartWidth+20, height)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	for i, p := range panels {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">%s</g>`+"\n", chartLeft, 30+i*(panelHeight+panelSpace), p)
	}
	x := chartLeft
	for _, s := range serverColours {
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="12" height="12" fill="%s" opacity="0.35"/><text x="%d" y="%d">%s restarts</text>`+"\n",
			x, height-22, s.colour, x+16, height-12, s.server)
		x += 150
	}
	fmt.Fprintf(&b, `<path d="M%d %dv6" stroke="black"/><text x="%d" y="%d">a worker is killed</text>`+"\n", x+4, height-20, x+10, height-12)
	b.WriteString("</svg>\n")
	return b.String()
}

func (r *Report) restartsOf(servers ...string) (some []Restart) {
	for _, m := range r.Restarts {
		if slices.Contains(servers, m.Server) {
			some = append(some, m)
		}
	}
	return some
}

// xOf returns the x coordinate of a time.
func xOf(at, end float64) float64 { return min(max(at, 0), end) / end * chartWidth }

// ticks draws a mark below a panel for each time.
func ticks(times []float64, end float64) string {
	var b strings.Builder
	for _, at := range times {
		fmt.Fprintf(&b, `<path d="M%.1f %dv6" stroke="black"/>`, xOf(at, end), panelHeight+1)
	}
	return b.String()
}

// panel draws lines on one scale.
func panel(title string, end float64, restarts []Restart, lines ...line) string {
	var b strings.Builder
	most := 1.0
	for _, l := range lines {
		for _, p := range l.points {
			most = max(most, p.value)
		}
	}
	x := func(at float64) float64 { return xOf(at, end) }
	y := func(value float64) float64 { return panelHeight - value/most*panelHeight }
	for _, m := range restarts {
		fmt.Fprintf(&b, `<rect x="%.1f" width="%.1f" height="%d" fill="%s" opacity="0.35"/>`,
			x(m.From), max(x(m.To)-x(m.From), 1), panelHeight, colourOf(m.Server))
	}
	fmt.Fprintf(&b, `<path d="M0 0V%d H%d" fill="none" stroke="#5f6368"/>`, panelHeight, chartWidth)
	fmt.Fprintf(&b, `<text x="-6" y="10" text-anchor="end">%.0f</text><text x="-6" y="%d" text-anchor="end">0</text>`, most, panelHeight)
	fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end">%.0f s</text>`, chartWidth, panelHeight+14, end)
	fmt.Fprintf(&b, `<text y="-8"><tspan font-weight="bold">%s</tspan>`, title)
	for _, l := range lines {
		fmt.Fprintf(&b, ` <tspan dx="12" fill="%s">%s</tspan>`, l.colour, l.name)
	}
	b.WriteString("</text>")
	for _, l := range lines {
		fmt.Fprintf(&b, `<polyline fill="none" stroke="%s" points="`, l.colour)
		for _, p := range l.points {
			fmt.Fprintf(&b, "%.1f,%.1f ", x(p.at), y(p.value))
		}
		b.WriteString(`"/>`)
	}
	return b.String()
}

func colourOf(server string) string {
	for _, s := range serverColours {
		if s.server == server {
			return s.colour
		}
	}
	return "black"
}
