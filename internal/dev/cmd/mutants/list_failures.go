package main

var failuresMutants = []mutant{
	{"failures: a discard that the standby lacks is done", "internal/postgres/pgtx/transaction.go",
		"return CheckCommit(ctx, conn)", "return nil", "./cmd/ackafter", "StandbyLacks"},
	{"operators: an edit overwrites another one", "failures/revision.go",
		"s.revision != present[0]:", "false:", "./failures", "ConcurrentEdits"},
	{"operators: a processed redelivery is restored", "failures/bulk.go",
		"where p.processed_at <= d.discarded_at or", "where true or", "./failures", "RestoreAllAfter"},
	{"operators: an empty selection discards everything", "ui/handler_bulk.go",
		`r.Form.Has("selected")`, "false", "./ui", "OnlyWhatWasConfirmed"},
	{"operation: tenants share a step scope", "internal/tracing/origin/origin.go",
		`"request", tenant, name`, `"request", name`, "./operation", "RequestStarts"},
	{"operation: a webhook's sender chooses the operation", "webhook/endpoint_operation.go",
		"remove(origin.Header)", "remove()", "./operation", "NotTrusted"},
}
