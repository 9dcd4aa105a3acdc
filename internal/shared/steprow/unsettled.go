package steprow

// A message that a step has stopped needs an operator to settle that step, and not a new body. The row of the message
// shows that only in its error, which then contains one of these texts. Workers of every release write them.
const (
	// UncertainText is the text of steps.ErrUncertain.
	UncertainText = "the outcome of the call is unknown"
	// MisfitText begins the error for a result that does not fit the step's type.
	MisfitText = "the stored result does not fit the type "
	// ShapeText precedes the end of that error, which is an example of the type's JSON.
	ShapeText = "; resolve the step with a result of the form "
)
