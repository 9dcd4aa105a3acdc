// Package committest has the commit metadata that both Kafka sources must read and write alike.
package committest

// MetadataVector is the metadata of a committed offset, with the values that every source reads from it.
type MetadataVector struct {
	Text       string
	TopicID    string
	Partitions int
	Mark       string
	Drained    bool
	// Canonical means that a source writes exactly Text for these values.
	Canonical bool
}

// MetadataVectors returns the vectors of the stored format. Add to them, and never change one.
func MetadataVectors() []MetadataVector {
	const id = "AAAAAAAAAAAAAAAAAAAAAQ"
	const mark = "1842,1767225600000000,0,true,9f3a21bc"
	return []MetadataVector{
		{Text: "", Canonical: true},
		{Text: "ackafter topic-id=" + id, TopicID: id, Canonical: true},
		{Text: "ackafter partitions=3", Partitions: 3, Canonical: true},
		{Text: "ackafter topic-id=" + id + " partitions=3", TopicID: id, Partitions: 3, Canonical: true},
		{Text: "ackafter topic-id=" + id + " partitions=3 checkpoint=" + mark, TopicID: id, Partitions: 3, Mark: mark, Canonical: true},
		{Text: "ackafter checkpoint=" + mark, Mark: mark, Canonical: true},
		{Text: "ackafter checkpoint=" + mark + " drained", Mark: mark, Drained: true, Canonical: true},
		{Text: " ackafter  future=1 partitions=3 flag", Partitions: 3},
		{Text: "ackafter partitions=-1 topic-id checkpoint"},
		{Text: "ackafter partitions=three"},
		{Text: "member-1 topic-id=" + id + " checkpoint=" + mark},
	}
}
