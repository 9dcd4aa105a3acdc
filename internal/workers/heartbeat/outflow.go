package heartbeat

import (
	"slices"
	"time"
)

// Outflow describes how fast a worker removes late messages, which have waited for MinWait. Status compares
// it with the arrivals of a queue in PostgreSQL. Report.Rate would not do: it includes the messages that
// overtake a backlog, and its window is shorter than a slow handler.
type Outflow struct {
	// Seconds is how long the worker has been measuring: since its start, or since the end of a pause.
	Seconds float64 `json:"seconds"`
	// Rate is the number of late messages settled per second, over at most TrendWindow.
	Rate float64 `json:"rate,omitempty"`
}

// outflowMeter derives an Outflow from Sample.Late. The zero value is ready to use.
type outflowMeter struct {
	began    time.Time
	previous reading   // dated by the start of the call that was then running, if any
	series   []reading // taken whenever late messages were settled, oldest first
}

// reading is the value of Sample.Late at one moment.
type reading struct {
	at   time.Time
	late int64
}

func (m *outflowMeter) add(now time.Time, s Sample) Outflow {
	latest := reading{at: now.Add(-s.Longest.duration()), late: s.Late}
	if m.began.IsZero() {
		m.began = now
		m.previous = latest
	}
	switch {
	case latest.late > m.previous.late && len(m.series) == 0:
		m.series = []reading{m.previous, {now, s.Late}}
	case latest.late > m.previous.late:
		m.series = append(m.series, reading{now, s.Late})
	case len(m.series) > 0 && latest.at.Sub(m.series[len(m.series)-1].at) > MinWait:
		m.series = nil // the backlog has ended, or has stopped moving
	}
	m.previous = latest
	for len(m.series) > 2 && now.Sub(m.series[1].at) > TrendWindow {
		m.series = slices.Delete(m.series, 0, 1)
	}
	outflow := Outflow{Seconds: now.Sub(m.began).Seconds()}
	if len(m.series) > 0 {
		first := m.series[0]
		outflow.Rate = float64(s.Late-first.late) / max(now.Sub(first.at), Interval).Seconds()
	}
	return outflow
}
