package inbox

import (
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/snsid"
)

// addSQSClaims also claims each SNS notification under its ID from SQS; see package snsid. If that
// record exists, the message is a duplicate.
func (s *session) addSQSClaims(p *pipeline.Pipeline, c *claim) {
	var ids []string
	var hashes [][]byte
	var unclaimed map[string]string // ID from SQS to ID from SNS
	for _, m := range c.ms {
		id := snsid.InSQS(m.Position, m.ID)
		if id == "" || id == m.ID {
			continue
		}
		if unclaimed == nil {
			unclaimed = map[string]string{}
		}
		unclaimed[id] = m.ID
		ids = append(ids, id)
		hashes = append(hashes, m.Hash)
	}
	if len(ids) > 0 {
		c.onSQSClaims(p.Add(s.in.sql.claim, s.subscriber, ids, hashes), unclaimed)
	}
}

// onSQSClaims marks the messages as duplicates for whose ID from SQS insert returns no row.
func (c *claim) onSQSClaims(insert *pipeline.Statement, unclaimed map[string]string) {
	insert.OnRow = func(values [][]byte) { delete(unclaimed, string(values[0])) }
	insert.OnTag = func(pgconn.CommandTag) {
		if c.byPosition == nil {
			c.byPosition = map[string]consumer.Verdict{}
		}
		for _, id := range unclaimed {
			c.byPosition[id] = consumer.Duplicate
		}
	}
}
