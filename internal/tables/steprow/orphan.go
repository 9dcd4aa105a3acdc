package steprow

import "fmt"

// Orphan returns the condition that the step has an effect that no committed work is known to rely on.
// It selects steps for an operator. Only [SQL.RolledBack] justifies a compensation.
func (s SQL) Orphan() string {
	// A step without a row in step_uses is judged by the keys of its requests.
	return "(" + s.unused() + " or " + s.onlyRequestsWithout(`k.state <> 'failed' or not k.rolled_back`) + ")"
}

// Unused returns the FROM and WHERE clauses for the orphans that step_uses shows. Unlike
// [SQL.Orphan], they do not scan the table steps. The role must be able to read step_uses.
// "offset 0" forces an index lookup per use instead of a join.
func (s SQL) Unused() string {
	return `from (select distinct scope, scope_id, step from {schema}.step_uses where not committed) awaiting,
	lateral (select * from {schema}.steps r
		where (r.scope, r.scope_id, r.step) = (awaiting.scope, awaiting.scope_id, awaiting.step) offset 0) r
where ` + s.unused()
}

// unused leaves out the steps of a message that is set aside, because its retry may still use them.
func (s SQL) unused() string {
	if !s.Catalog.Can("select", "step_uses") {
		return "false"
	}
	// The comparison is null for a healthy step, and only false ends an AND early. "is true" therefore spares each
	// such step the search for its message.
	sql := `(r.state::text = ` + Awaited + `) is true`
	if s.Catalog.Can("select", "failed_messages") {
		sql += ` and not ` + HasMessageIn("failed_messages")
	}
	return "(" + sql + ")"
}

// RolledBack returns the condition that the step may have an effect, that only requests rely on it,
// and that each is known not to have committed. The status of a stored response does not show that.
func (s SQL) RolledBack() string {
	// UndoOrphans holds a key with a failed row of status 0.
	const mayHaveCommitted = `(k.state, k.status_code) <> ('failed', 0) and k.rolled_back is not true`
	return "(" + s.onlyRequestsWithout(mayHaveCommitted) + " and " + usersKnown + ")"
}

// onlyRequestsWithout returns the condition that the step may have an effect, and that only requests
// rely on it, none of which has a key k that meets condition. It is false if the role cannot see every key.
func (s SQL) onlyRequestsWithout(condition string) string {
	if !s.Catalog.Can("select", "api_idempotency") || s.Catalog.Filtered("api_idempotency") {
		return "false"
	}
	// "offset 0" forces an index lookup per step. The planner expects one step, and a join would scan all keys for each.
	uncommitted := func(expires, key string) string {
		return fmt.Sprintf(`%s > now() and not exists (select from {schema}.api_idempotency k
	where (k.tenant_id, k.operation, k.idempotency_key) = (%s) and (%s) offset 0)`, expires, key, condition)
	}
	sql := `r.state in ('done', 'started', 'undoing') and ` + uncommitted("r.origin_expires_at", "r.origin_tenant, r.origin_name, r.origin_id")
	sql += ` and not exists (select from jsonb_to_recordset(r.used_by) u (name text, id text, tenant text, expires timestamptz, idle bool)
	where u.idle is not true and (` + uncommitted("u.expires", "u.tenant, u.name, u.id") + `) is not true)`
	return "(" + sql + ")"
}

// usersKnown is the condition that no request can have used the step without being recorded.
const usersKnown = `(r.used_by is not null or (r.scope = 'request/' || r.origin_name and r.scope_id = r.operation_id::text))`
