// Package brokerlog decides which failures a source logs and reports while it retries.
package brokerlog

// Series is the consecutive failures of one activity, such as joining a group. The zero value has
// none. It is not safe for concurrent use.
type Series struct {
	begun         bool
	needsOperator bool
}

// Add records a failure, and reports whether to log it. That is so for the first failure, and for the
// first that needs an operator: a broker that returns without the queue, or rejects the password, would
// otherwise still appear in the log as unreachable.
func (s *Series) Add(needsOperator bool) (isNews bool) {
	isNews = !s.begun || (needsOperator && !s.needsOperator)
	s.begun = true
	s.needsOperator = s.needsOperator || needsOperator
	return isNews
}

// Begun reports whether Add has been called.
func (s *Series) Begun() bool { return s.begun }
