package checkpoint

// MarkOf returns the mark with which subscriber commits an offset of the series id.
func MarkOf(subscriber string, p Partition, id, offset int64) string {
	return mark{offset: offset, series: series{id: id}, owner: ownerOf(subscriber, p)}.String()
}
