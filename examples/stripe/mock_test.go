package main

import "net/http"

// wrongKeys are the responses to an API key that does not belong to the customer's account and mode.
var wrongKeys = map[string]rejection{
	"no such customer": {http.StatusBadRequest, "resource_missing", "customer"},
	"no such card":     {http.StatusBadRequest, "resource_missing", "payment_method"},
	"revoked":          {http.StatusUnauthorized, "", ""},
}

func (m *mock) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// decide gives the customer's latest intent a status, and returns it.
func (m *mock) decide(customer, status string) object {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.list(intents, customer)
	all[len(all)-1].Status = status
	return *all[len(all)-1]
}
