package store

import (
	"maps"
	"slices"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/brokerlink"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
)

// addSQSLookup makes each SNS notification a duplicate if it has a record under its ID from SQS; see brokerlink.IDInSQS.
func (s *session) addSQSLookup(p *pipeline.Pipeline, c *claim) {
	var bySQS map[string]string // ID from SQS to ID from SNS
	for _, m := range c.ms {
		id := brokerlink.IDInSQS(m.Position, m.ID)
		if id == "" || id == m.ID {
			continue
		}
		if bySQS == nil {
			bySQS = map[string]string{}
		}
		bySQS[id] = m.ID
	}
	if bySQS == nil {
		return
	}
	lookup := p.Add(s.in.sql.lookup, s.subscriber, slices.Collect(maps.Keys(bySQS)))
	lookup.Unprepared = true // see addLookup
	lookup.OnRow = func(values [][]byte) {
		if c.byPosition == nil {
			c.byPosition = map[string]consumer.Verdict{}
		}
		c.byPosition[bySQS[string(values[0])]] = consumer.Duplicate
	}
}
