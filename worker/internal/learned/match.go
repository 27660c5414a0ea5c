package learned

import "slices"

// maxCombined is the number of files up to which a match tries every combination of them.
const maxCombined = 12

// match looks for the records of known files among the given files of the data. If it finds them, it marks them as learned.
// They may be the whole of some files, or the leading records of all.
func (p *planner) match(reader Reader, files []int, known []File) (found bool, err error) {
	if len(known) == 0 || len(files) == 0 || slices.ContainsFunc(known, func(f File) bool { return f.Columns != reader.Columns() }) {
		return false, nil
	}
	want := sumOf(known)
	for _, candidate := range combinations(files) {
		if p.countRecords(candidate) != want.Records {
			continue
		}
		if found, err := p.matchLeading(reader, candidate, want); found || err != nil {
			return found, err
		}
	}
	if p.countRecords(files) <= want.Records {
		return false, nil
	}
	first, err := reader.Sum(files[0], 1)
	if err != nil || first.Head != want.Head {
		return false, err
	}
	return p.matchLeading(reader, files, want)
}

// combinations returns the sets of files that a match tries.
func combinations(files []int) (sets [][]int) {
	if len(files) > maxCombined {
		for i := range files {
			sets = append(sets, files[i:i+1])
		}
		return append(sets, files)
	}
	for mask := 1; mask < 1<<len(files); mask++ {
		var set []int
		for bit, file := range files {
			if mask>>bit&1 != 0 {
				set = append(set, file)
			}
		}
		sets = append(sets, set)
	}
	return sets
}

// matchLeading marks the leading records of some files as learned if they have the given sum.
func (p *planner) matchLeading(reader Reader, files []int, want Sum) (found bool, err error) {
	var got Sum
	leading := make(map[int]int)
	for _, i := range files {
		leading[i] = min(p.Files[i].Records, want.Records-got.Records)
		if leading[i] == 0 {
			break
		}
		sum, err := reader.Sum(i, leading[i])
		if err != nil || sum.Records != leading[i] {
			return false, err
		}
		got = got.plus(sum)
	}
	if !got.equals(want) {
		return false, nil
	}
	for i, records := range leading {
		if records > 0 {
			p.result.Recognized[i] = records
		}
	}
	return true, nil
}

// matchRun is match for files that hold exactly the records of some consecutive known files, as after a compaction of
// several partitions.
func (p *planner) matchRun(files []int, known []File) (found bool, err error) {
	records := p.countRecords(files)
	first, sum := 0, Sum{}
	for _, f := range known {
		sum.Records, sum.Total = sum.Records+f.Records, sum.Total+f.Total
		for ; sum.Records > records; first++ {
			sum.Records, sum.Total = sum.Records-known[first].Records, sum.Total-known[first].Total
		}
		if sum.Records != records {
			continue
		}
		if found, err := p.matchLeading(p.Reader, files, sum); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

func (p *planner) countRecords(files []int) (records int) {
	for _, i := range files {
		records += p.Files[i].Records
	}
	return records
}
