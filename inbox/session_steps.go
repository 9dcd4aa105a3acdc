package inbox

import (
	"github.com/ackafter/ackafter/internal/postgres/pipeline"
	"github.com/ackafter/ackafter/internal/postgres/steprow"
)

// addStepUses records the outcomes of steps that the handlers have received. It must precede every
// commit of a handler's work, or those steps are reported as orphans.
func (s *session) addStepUses(p *pipeline.Pipeline, uses []steprow.Use) {
	for _, insert := range steprow.InsertUses(uses) {
		s.addResetRole(p)
		p.Add(insert.SQL, insert.Args...).Unprepared = true // see prepareEarly
	}
}
