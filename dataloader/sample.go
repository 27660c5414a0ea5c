package dataloader

import (
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// maxSampled limits the records in the sample of a Profile. maxSampledValues reduces that limit for wide tables.
const (
	maxSampled       = 2048
	maxSampledValues = 1 << 20
)

// sample adds the current record to the sample if its index is a multiple of the stride. When the sample is full, every
// second record is dropped and the stride doubles, so the sample stays evenly spaced over any number of records.
func (p *profiler) sample(places []int, texts []string) {
	if p.stride == 0 {
		p.stride = 1
	}
	if p.Records%p.stride != 0 {
		return
	}
	at := p.Records / p.stride
	for i, text := range texts {
		c := &p.columns[places[i]]
		for len(c.sample) < at { // Earlier records lacked this column.
			c.sample, c.sampleNumbers = append(c.sample, 0), append(c.sampleNumbers, math.NaN())
		}
		hash, number := uint64(0), math.NaN()
		if text = strings.TrimSpace(text); text != "" && !c.markers.Missing(text, false) {
			hash = max(xxhash.Sum64String(text), 1)
			if x, ok := parseProfiledNumber(text); ok {
				number = x
			}
		}
		c.sample, c.sampleNumbers = append(c.sample, hash), append(c.sampleNumbers, number)
	}
	if at+1 < max(min(maxSampled, maxSampledValues/len(p.columns)), 2) {
		return
	}
	for i := range p.columns {
		c := &p.columns[i]
		kept := 0
		for j := 0; j < len(c.sample); j += 2 {
			c.sample[kept], c.sampleNumbers[kept] = c.sample[j], c.sampleNumbers[j]
			kept++
		}
		c.sample, c.sampleNumbers = c.sample[:kept], c.sampleNumbers[:kept]
	}
	p.stride *= 2
}
