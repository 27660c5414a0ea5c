package seen

// MinUnseen is the number of records that a score needs.
const MinUnseen = 10

// maxSacrificed is how many seemingly new records may be left out with their files, for each record that remains.
const maxSacrificed = 10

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

// Find looks for training records in a table, which is given as the fingerprints of each of its files. Files in which chance
// explains the matches stay whole, because the records that match by chance are the most common ones. The other files are left out
// whole if enough records remain, because a training record whose label has been corrected looks new. Otherwise they keep the
// records that the set covers and lacks.
//
// mayLackRecords means that the set may have only those records that downsampling kept. Leaving out just these would change the
// shares of the classes, so fewer records then count as enough.
func (s *Set) Find(files [][]uint64, mayLackRecords bool) Overlap {
	table := s.Probe()
	unsuspected := table.Empty()
	isSuspect, unmatched := make([]bool, len(files)), 0
	for i, fingerprints := range files {
		file := table.Empty().addAll(fingerprints)
		table.join(file)
		isSuspect[i] = file.Overlap() > 0
		if isSuspect[i] {
			unmatched += file.byCount[0]
		} else {
			unsuspected.join(file)
		}
	}
	o := Overlap{Count: table.Overlap(), IsEstimate: s.IsSample(), IsAllMatched: table.IsAllMatched()}
	if o.Count == 0 {
		return o
	}
	areOthersNew := unsuspected.Overlap() == 0 // Small files may show an overlap only together.
	o.IsByFile = unsuspected.records >= MinUnseen && (mayLackRecords || unmatched <= maxSacrificed*unsuspected.records)
	matches := 0
	for i, fingerprints := range files {
		isNew := !isSuspect[i] && areOthersNew
		for _, fingerprint := range fingerprints {
			isMatch := !isNew && s.isRare(fingerprint)
			if isMatch {
				matches++
			}
			o.LeaveOut = append(o.LeaveOut, isMatch || (!isNew && !s.Covers(fingerprint)) || (isSuspect[i] && o.IsByFile))
		}
	}
	if !o.IsEstimate {
		o.Count = matches
	}
	return o
}

func (p *Probe) addAll(fingerprints []uint64) *Probe {
	for _, fingerprint := range fingerprints {
		p.Add(fingerprint)
	}
	return p
}

// join adds the records of another probe of the same set.
func (p *Probe) join(other *Probe) {
	p.records += other.records
	for count, records := range other.byCount {
		p.byCount[count] += records
	}
}

// isRare is the result of Probe.Add.
func (s *Set) isRare(fingerprint uint64) bool {
	count := s.count(fingerprint)
	return count > 0 && count < frequent
}
