package ui

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/operator/status"
)

// maxOverviewGroups is the number of failure groups on the overview.
const maxOverviewGroups = 5

// overview is the data of the overview. A subscriber in the URL limits its charts and groups.
type overview struct {
	groupTotals
	Activity *activityCharts // nil without the table
	Chart    chart
	Ranges   []chartRange
	Range    string
	// Sample is the number of messages that Chart and the groups are limited to, or zero.
	Sample int64
	// OfDestination is set if the charts are those of a dispatcher, which reports neither delay nor lag.
	OfDestination bool
	// ReportsLag is set if a source of the charted subscribers measures its lag.
	ReportsLag bool
}

func (h *Handler) overview(w http.ResponseWriter, r *http.Request, f failures.Filter) error {
	ctx := r.Context()
	ranges := chartRanges()
	o := overview{Ranges: ranges, Range: cmp.Or(r.URL.Query().Get("range"), "24h")}
	i := slices.IndexFunc(ranges, func(c chartRange) bool { return c.Name == o.Range })
	if i < 0 {
		return badRequest(errors.New("the range must be 1h, 24h, 7d or 30d"))
	}
	s, err := status.Read(ctx, h.pool, h.cfg.Schema)
	if err != nil {
		return err
	}
	if hasManyFailures(s) {
		o.Sample = operator.SampleSize
	}
	o.groupTotals, err = h.overviewGroups(ctx, f, o.Sample > 0)
	if err != nil {
		return err
	}
	sortByUrgency(s.Subscribers)
	sortByUrgency(s.Destinations)
	o.Status = s
	buckets, err := operator.Histogram(ctx, h.pool, h.cfg.Schema, f.Subscriber, ranges[i].width, ranges[i].bars)
	if err != nil {
		return err
	}
	o.Chart = failureChart(ranges[i], buckets, f.Subscriber)
	o.Activity, err = h.activity(ctx, s, f.Subscriber, r.URL.Query().Get("activity"))
	if err != nil {
		return err
	}
	_, o.OfDestination = status.Destination(f.Subscriber)
	o.ReportsLag = reportsLag(s, f.Subscriber)
	return h.render(w, r, page{
		Template: "overview",
		Title:    "Overview",
		Tab:      "overview",
		Level:    levelOf(s),
		Data:     o,
	})
}

// sortByUrgency puts critical subscribers first, and then those with a warning. Others keep their order.
func sortByUrgency(subscribers []*status.Subscriber) {
	urgency := map[status.Level]int{status.Critical: 2, status.Warning: 1}
	slices.SortStableFunc(subscribers, func(a, b *status.Subscriber) int {
		return cmp.Compare(urgency[b.Level], urgency[a.Level])
	})
}

// activity returns the charts of the chosen period. Without a choice, that is the last hour, or the last day
// if that hour was quiet.
func (h *Handler) activity(ctx context.Context, s *status.Status, subscriber, chosen string) (*activityCharts, error) {
	ranges := chartRanges()
	lastHour, lastDay := ranges[0], ranges[1]
	period := lastHour
	if chosen == lastDay.Name {
		period = lastDay
	}
	activity, err := s.ReadActivity(ctx, h.pool, h.cfg.Schema, subscriber, period.width, period.bars)
	switch {
	case err != nil || activity == nil:
		return nil, err
	case chosen == "" && isQuiet(activity.Intervals):
		return h.activity(ctx, s, subscriber, lastDay.Name)
	}
	return newActivityCharts(period, activity), nil
}

// reportsLag reports whether a worker of a subscriber, or of any if name is empty, has a lag in its last report.
func reportsLag(s *status.Status, name string) bool {
	hasLag := func(w status.Worker) bool { return w.Lag != nil }
	return slices.ContainsFunc(s.Subscribers, func(sub *status.Subscriber) bool {
		return (name == "" || sub.Name == name) && slices.ContainsFunc(sub.Workers, hasLag)
	})
}

// level is the overall state that a page shows in its title and its banner.
type level struct{ Name, Tone string }

// levelOf accepts nil for a status that could not be read.
func levelOf(s *status.Status) level {
	switch {
	case s == nil:
		return level{"Unknown", "warning"}
	case s.OK && s.Recovery != nil:
		return level{"Recovery", "warning"}
	case s.OK:
		return level{"OK", "ok"}
	case s.Findings[0].Level == status.Critical:
		return level{"Critical", "critical"}
	}
	return level{"Warning", "warning"}
}

// hasManyFailures reports whether grouping all failed messages could make the overview slow.
func hasManyFailures(s *status.Status) bool {
	var total status.Count
	for _, sub := range s.All() {
		total = total.Plus(sub.SetAside.Failed()).Plus(sub.SetAside.Blocked).Plus(sub.SetAside.Postponed)
	}
	return total.AtLeast || total.N > operator.SampleSize
}

func (h *Handler) overviewGroups(ctx context.Context, f failures.Filter, sample bool) (groupTotals, error) {
	var groups []failures.Group
	var err error
	if sample {
		groups, err = operator.NewestGroups(ctx, h.pool, h.cfg.Schema, f.Subscriber)
	} else {
		groups, err = h.store.Groups(ctx, f)
	}
	if err != nil {
		return groupTotals{}, err
	}
	totals := totalsOf(groups)
	totals.Causes, err = h.causes(ctx, f, groups)
	totals.Causes = totals.Causes[:min(len(totals.Causes), maxOverviewGroups)]
	return totals, err
}
