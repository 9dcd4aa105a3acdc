package jsonbody

import "fmt"

// resourceContent is the member of a JSON:API resource that holds its fields.
const resourceContent = "attributes"

// resourceMembers are all members that the specification allows in a resource.
var resourceMembers = fields{"id", "lid", "type", resourceContent, "relationships", "links", "meta"}

// isResource reports whether o is a resource of JSON:API. An object with any other member is a value of its own, whose
// attributes may repeat the name of an optional field.
func isResource(o object) bool {
	for name := range o {
		if !resourceMembers.has(name) {
			return false
		}
	}
	return hasAnyPrefix(o["type"], `"`) && hasAnyPrefix(o[resourceContent], "{")
}

// checkResource returns an error if the target describes the attributes instead of the resource. The resource is not
// unwrapped, because its ID and its type are outside of them.
func checkResource(resource object, t *target) error {
	missing := t.filledBy(resource[resourceContent]).without(t.filled)
	if t.fields.has(resourceContent) || len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("it is a resource of JSON:API, which has no %q itself: %s", missing, envelopeHint(resourceContent))
}
