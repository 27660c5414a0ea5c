package shard

import (
	"encoding/binary"
	"math"
	"math/big"
)

// The partitions of a model-parallel job depend on its number of shards, and so would a norm that is summed in floating
// point. Such a job therefore adds its squares as integers, which gives one result in any order and grouping (G14).

const (
	fractionBits, exponentBias = 23, 127 // of a float32
	// Values with a biased exponent below minExponent count as 0. From endExponent on, their square overflows float32.
	minExponent, endExponent = exponentBias - 64, exponentBias + 64
	// droppedBits are cut from the 48 bits of a squared significand, so that 2³² of them fit in a uint64.
	droppedBits = 16
	// unitExponent is the power of two that the lowest bit of NormTerm.Exact stands for.
	unitExponent = 2*(minExponent-exponentBias-fractionBits) + droppedBits

	// ExactBytes is the size of NormTerm.Exact: two bits for each exponent, and a uint64.
	ExactBytes = (2*(endExponent-minExponent) + 64) / 8
	// MaxNormTermBytes is the largest size of an encoded NormTerm.
	MaxNormTermBytes = 8 + ExactBytes
	// exactMark precedes NormTerm.Exact in an encoding. No sum of squares has this value.
	exactMark = -1
)

// NormTerm is a partition's term of the squared norm of a gradient. At most one of its fields is set.
type NormTerm struct {
	Rounded float64
	// Exact is a big-endian integer of ExactBytes. A term that is not finite is always in Rounded.
	Exact string
}

// Append encodes the term: Rounded as a little-endian float64, or else exactMark in that form and then Exact.
func (t NormTerm) Append(b []byte) []byte {
	if t.Exact == "" {
		return binary.LittleEndian.AppendUint64(b, math.Float64bits(t.Rounded))
	}
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(exactMark))
	return append(b, t.Exact...)
}

// CutNormTerm decodes the term at the start of b, and returns what follows it. ok is false if the term is incomplete.
func CutNormTerm(b []byte) (t NormTerm, rest []byte, ok bool) {
	if len(b) < 8 {
		return t, nil, false
	}
	if value := math.Float64frombits(binary.LittleEndian.Uint64(b)); value != exactMark {
		return NormTerm{Rounded: value}, b[8:], true
	}
	if len(b) < MaxNormTermBytes {
		return t, nil, false
	}
	return NormTerm{Exact: string(b[8:MaxNormTermBytes])}, b[MaxNormTermBytes:], true
}

// AddNormTerms returns the squared norm over all partitions. The sum of the exact terms is rounded only once.
func AddNormTerms(terms []NormTerm) float64 {
	rounded := make([]float64, len(terms))
	var sum, exact big.Int
	for i, t := range terms {
		rounded[i] = t.Rounded
		sum.Add(&sum, exact.SetBytes([]byte(t.Exact)))
	}
	units, _ := sum.Float64() // It rounds to nearest.
	return TotalNorm(rounded) + math.Ldexp(units, unitExponent)
}

// Squares sums the squares of up to 2³² values, with a result that does not depend on their order. The zero value is an
// empty sum.
type Squares struct {
	// sums has the squared significands by sign and exponent. Neighboring values often share these, so they alternate
	// between two lanes, in which the CPU can add at the same time.
	sums [1 << 9][2]uint64
}

// Add adds the squares of values.
func (s *Squares) Add(values []float32) {
	for i := 1; i < len(values); i += 2 {
		s.add(0, values[i-1])
		s.add(1, values[i])
	}
	if len(values)%2 == 1 {
		s.add(0, values[len(values)-1])
	}
}

func (s *Squares) add(lane int, value float32) {
	const leadingOne = 1 << fractionBits
	bits := math.Float32bits(value)
	significand := uint64(bits%leadingOne | leadingOne)
	s.sums[bits>>fractionBits][lane] += (significand * significand) >> droppedBits
}

// Term returns the sum. It is NaN if a value or its square is not finite in float32; see squaredNorm for the reason.
func (s *Squares) Term() NormTerm {
	var total, part big.Int
	for i, lanes := range &s.sums {
		exponent, sum := uint(i%256), lanes[0]+lanes[1]
		if sum == 0 || exponent < minExponent {
			continue
		}
		if exponent >= endExponent {
			return NormTerm{Rounded: math.NaN()}
		}
		part.SetUint64(sum)
		total.Add(&total, part.Lsh(&part, 2*(exponent-minExponent)))
	}
	return NormTerm{Exact: string(total.FillBytes(make([]byte, ExactBytes)))}
}

// NormTerm returns this partition's term for the update that Reduce has just returned.
func (p *Partition) NormTerm(u *Update) NormTerm {
	if p.cfg.ExactNorm && isFinite(u.Loss) {
		var squares Squares
		for first := 0; first < p.Len(); first += normBlock {
			squares.Add(p.gradient(u, &p.adder, first, min(first+normBlock, p.Len())))
		}
		return squares.Term()
	}
	sum := u.Loss * 0 // as in squaredNorm
	for first := 0; first < p.Len(); first += normBlock {
		end := min(first+normBlock, p.Len())
		sum += squaredNorm(0, p.gradient(u, &p.adder, first, end), AveragesIn(first, end, p.Len(), p.cfg.Averages), nil)
	}
	return NormTerm{Rounded: addRowSquares(sum, u.Tables)}
}

// ApplyAndMeasure is Apply for an update that needs no global norm. It also returns what NormTerm would have.
func (p *Partition) ApplyAndMeasure(u Update) (NormTerm, error) {
	if !p.cfg.ExactNorm {
		u.Measure = true
		err := p.Apply(u)
		return NormTerm{Rounded: p.SquaredNorm()}, err
	}
	var squares Squares
	onBlock := u.OnBlock
	u.OnBlock = func(first int, sum []float32) {
		squares.Add(sum)
		if onBlock != nil {
			onBlock(first, sum)
		}
	}
	err := p.Apply(u)
	return squares.Term(), err
}
