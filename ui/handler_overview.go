package ui

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/ackafter/ackafter/failures"
	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/status"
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
	o.Status = s
	buckets, err := operator.Histogram(ctx, h.pool, h.cfg.Schema, f.Subscriber, ranges[i].width, ranges[i].bars)
	if err != nil {
		return err
	}
	o.Chart = failureChart(ranges[i], buckets, f.Subscriber)

	period := ranges[0]
	if r.URL.Query().Get("activity") == ranges[1].Name {
		period = ranges[1]
	}
	intervals, err := status.ReadActivity(ctx, h.pool, h.cfg.Schema, f.Subscriber, period.width, period.bars)
	if err != nil {
		return err
	}
	if intervals != nil {
		o.Activity = newActivityCharts(period, intervals)
	}
	return h.render(w, r, page{Template: "overview", Title: "Overview", Tab: "overview", Data: o})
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
	totals.Causes, err = operator.Causes(ctx, h.pool, h.cfg.Schema, f, groups)
	totals.Causes = totals.Causes[:min(len(totals.Causes), maxOverviewGroups)]
	return totals, err
}
