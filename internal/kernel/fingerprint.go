package kernel

// Fingerprint is the state of a non-cryptographic checksum that runs at about memory bandwidth. It detects accidental
// corruption but not deliberate collisions. Each lane is a polynomial hash, modulo 2³², of every 32nd word, so changing
// one word always changes its lane. The zero value is the checksum of empty input.
type Fingerprint [32]uint32

// fingerprintFactor is odd, so multiplication by it is invertible modulo 2³². It is the first prime of xxHash32 (Yann
// Collet).
const fingerprintFactor = 2654435761

// Add updates the checksum with words. The last block is zero-padded, so a caller that must distinguish lengths has to
// add the length too.
func (f *Fingerprint) Add(words []uint32) { fingerprint((*[32]uint32)(f), words, fingerprintFactor) }

func fingerprintPortable(lanes *[32]uint32, words []uint32, factor uint32) {
	for len(words) > 0 {
		block := words[:min(len(words), len(lanes))]
		for i := range lanes {
			lanes[i] *= factor
		}
		for i, word := range block {
			lanes[i] += word
		}
		words = words[len(block):]
	}
}
