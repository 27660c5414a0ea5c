package sparse

import "slices"

// Selection divides a numbered list of keys among the tables of a model that has several (S12). A key may be in any
// number of them. The rows of the selected keys are stored in one buffer, one table after another.
//
// To fill a Selection, call Begin, then Section.Use for each lookup, and then End.
type Selection struct {
	// Sections has one entry per table.
	Sections []Section
	// Len is the number of values in the buffer.
	Len int

	keys    []uint64 // buffer of Read
	unknown []int    // buffer of Read
}

// Section is the part of a Selection that belongs to one table.
type Section struct {
	Dimension int
	// Members has the numbers of the table's keys in ascending order, and Uses how often each is looked up.
	Members, Uses []uint32

	first     int      // offset of the rows in the buffer
	positions []uint32 // by number: its index in Members; until End, its uses
}

// Begin empties the selection, for numKeys keys and tables of the given dimensions.
func (s *Selection) Begin(dimensions []int, numKeys int) {
	s.Sections = Resize(s.Sections, len(dimensions))
	for i, dimension := range dimensions {
		section := &s.Sections[i]
		section.Dimension = dimension
		section.positions = Resize(section.positions, numKeys)
		clear(section.positions)
	}
}

// Use counts a lookup of each of the numbered keys.
func (s *Section) Use(numbers []uint32) {
	for _, number := range numbers {
		s.positions[number]++
	}
}

// UseAll counts a lookup of every key.
func (s *Section) UseAll() {
	for number := range s.positions {
		s.positions[number]++
	}
}

// End lays out the buffer.
func (s *Selection) End() {
	s.Len = 0
	for i := range s.Sections {
		section := &s.Sections[i]
		section.first, section.Members, section.Uses = s.Len, section.Members[:0], section.Uses[:0]
		for number, uses := range section.positions {
			if uses > 0 {
				section.positions[number] = uint32(len(section.Members))
				section.Members, section.Uses = append(section.Members, uint32(number)), append(section.Uses, uses)
			}
		}
		s.Len += len(section.Members) * section.Dimension
	}
}

// Offset returns where the row of a member starts in the buffer.
func (s *Section) Offset(number uint32) int { return s.first + int(s.positions[number])*s.Dimension }

// Rows returns the table's part of the buffer.
func (s *Section) Rows(buffer []float32) []float32 {
	return buffer[s.first:][:len(s.Members)*s.Dimension]
}

// AppendKeys appends the members to dst, given the list of all keys.
func (s *Section) AppendKeys(dst, keys []uint64) []uint64 {
	for _, number := range s.Members {
		dst = append(dst, keys[number])
	}
	return dst
}

// ReadFunc writes the rows that a table has for some keys to dst. A key without a row gets zeros, and unknown is called with
// its index.
type ReadFunc func(table int, dst []float32, keys []uint64, unknown func(index int)) error

// Read fills the buffer with the rows of the selected keys. It calls unknown, in ascending order, with the number of each
// key that one of its tables lacks. A nil Selection stands for a single table that has all keys.
func (s *Selection) Read(buffer []float32, keys []uint64, read ReadFunc, unknown func(number int)) error {
	if s == nil {
		return read(0, buffer, keys, unknown)
	}
	s.unknown = s.unknown[:0]
	for table := range s.Sections {
		section := &s.Sections[table]
		if len(section.Members) == 0 {
			continue
		}
		s.keys = section.AppendKeys(s.keys[:0], keys)
		addUnknown := func(index int) { s.unknown = append(s.unknown, int(section.Members[index])) }
		if err := read(table, section.Rows(buffer), s.keys, addUnknown); err != nil {
			return err
		}
	}
	slices.Sort(s.unknown)
	for _, number := range slices.Compact(s.unknown) {
		unknown(number)
	}
	return nil
}
