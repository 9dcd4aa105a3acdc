package store

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/restore/checkpoint"
	"github.com/ackafter/ackafter/internal/restore/checkpointtable"
)

var errOtherServer = errors.New("the database was restarted or replaced, and its checkpoints have not been compared yet")

// sendClaim sends p, which begins a transaction. With rewinds, it fails unless the
// transaction is on the server that has the checkpoints. On another one, the message could overtake
// those that the server has lost, or be lost itself below a checkpoint.
//
// A direct connection is verified once. Behind a pooler, each transaction may have another server,
// except for one that is chained to a commit.
func (s *session) sendClaim(ctx context.Context, p *pipeline.Pipeline) error {
	keeper := checkpoint.FromContext(ctx)
	if keeper == nil {
		return s.send(ctx, p)
	}
	expected := keeper.ServerFor(s.in.Checkpoints(s.subscriber))
	if expected == "" || checkpointtable.KnownServer(s.pg()) == expected {
		return s.send(ctx, p)
	}
	var server string
	var backend uint32
	p.Add(checkpointtable.IdentifySQL, checkpointtable.Name(s.in.cfg.Schema)).OnRow = func(values [][]byte) {
		server = string(values[0])
		backend = binary.BigEndian.Uint32(values[1])
	}
	if err := s.send(ctx, p); err != nil {
		return err
	}
	if server != expected {
		return errOtherServer
	}
	checkpointtable.RememberServer(s.pg(), server, backend)
	return nil
}
