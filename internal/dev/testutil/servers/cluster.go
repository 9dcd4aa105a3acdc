package servers

import (
	"context"
	"errors"
	"sync"
)

// clusterSize is the smallest number of nodes that keeps a majority when one fails.
const clusterSize = 3

// startTogether calls start for every node concurrently. The first error cancels the others.
func startTogether[Node any](ctx context.Context, nodes []Node, start func(Node, context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for n, node := range nodes {
		all.Go(func() {
			errs[n] = start(node, ctx)
			if errs[n] != nil {
				cancel()
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
