package seen

// MinUnseen is the number of records that a score needs.
const MinUnseen = 10

// Overlap describes the training records in a table.
type Overlap struct {
	// Count is the number of training records in the table. It is 0 if chance explains the matches.
	Count      int
	IsEstimate bool
	// IsAllMatched is Probe.IsAllMatched.
	IsAllMatched bool
	// LeaveOut marks the records that are or may be training records. It is nil if Count is 0.
	LeaveOut []bool
	// IsByFile is set if LeaveOut marks whole files.
	IsByFile bool
}

// Find looks for training records in a table, which is given as the fingerprints of each of its files. If the set is a sample,
// only the records that it covers can remain.
//
// mayLackRecords means that the set may have only those records that downsampling kept. Leaving out just these would change the
// shares of the classes, so Find leaves out the whole of each file that has some, if enough other records remain.
func (s *Set) Find(files [][]uint64, mayLackRecords bool) Overlap {
	table := s.Probe()
	var byRecord, byFile []bool
	matches, remaining := 0, 0
	for _, fingerprints := range files {
		file := table.Empty()
		first := len(byRecord)
		for _, fingerprint := range fingerprints {
			file.Add(fingerprint)
			isRare := table.Add(fingerprint)
			if isRare {
				matches++
			}
			byRecord = append(byRecord, isRare || !s.Covers(fingerprint))
		}
		isFileSeen := file.Overlap() > 0
		for _, isSeen := range byRecord[first:] {
			byFile = append(byFile, isSeen || isFileSeen)
			if !isSeen && !isFileSeen {
				remaining++
			}
		}
	}
	o := Overlap{Count: table.Overlap(), IsEstimate: s.IsSample(), IsAllMatched: table.IsAllMatched()}
	if o.Count == 0 {
		return o
	}
	if !o.IsEstimate {
		o.Count = matches
	}
	o.LeaveOut = byRecord
	if mayLackRecords && remaining >= MinUnseen {
		o.LeaveOut, o.IsByFile = byFile, true
	}
	return o
}
