package forest

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// edgeValues serve as thresholds and as inputs.
var edgeValues = []float64{
	math.Inf(-1), -math.MaxFloat64, -2, -ZeroBand, math.Copysign(0, -1), 0, 5e-324, ZeroBand, 0.5, 1, math.Nextafter(1, 2),
	2, 3, 70, 1 << 20, math.MaxInt32, 1 << 40, math.Inf(1),
}

// randomForest returns a forest with four features and three outputs that uses every kind of split and leaf.
func randomForest(r *rand.Rand) *Forest {
	f := &Forest{Features: make([]Feature, 4), Base: []float64{0.5, -1, 2}}
	useSets, useVectors := r.IntN(2) == 0, r.IntN(2) == 0
	for range r.IntN(20) {
		t := Tree{Nodes: []Node{{Cover: 100}}, Output: r.IntN(2)}
		for i := 0; i < len(t.Nodes); i++ {
			n := &t.Nodes[i]
			if len(t.Nodes) > 30 || r.IntN(4) == 0 {
				n.Value = r.NormFloat64()
				continue
			}
			n.Left, n.Right, n.Feature, n.Gain = int32(len(t.Nodes)), int32(len(t.Nodes)+1), r.Int32N(4), 1
			n.MissingLeft, n.ZeroIsMissing = r.IntN(2) == 0, r.IntN(4) == 0
			if useSets && r.IntN(3) == 0 {
				n.Categories = slices.DeleteFunc([]int32{0, 1, 3, 70, 1 << 20, math.MaxInt32}, func(int32) bool { return r.IntN(2) == 0 })
			}
			if len(n.Categories) == 0 {
				n.Threshold = edgeValues[r.IntN(len(edgeValues))]
			}
			left := n.Cover * float64(r.IntN(8)) / 8 // One in eight has no training data.
			t.Nodes = append(t.Nodes, Node{Cover: left}, Node{Cover: n.Cover - left})
		}
		if useVectors && r.IntN(2) == 0 {
			t.Width = 2
			for range 2 * len(t.Nodes) {
				t.Vectors = append(t.Vectors, r.NormFloat64())
			}
		}
		f.Trees = append(f.Trees, t)
	}
	return f
}

func randomRows(r *rand.Rand, count int) []float64 {
	values, rows := append(slices.Clone(edgeValues), math.NaN(), math.NaN()), make([]float64, 4*count)
	for i := range rows {
		rows[i] = values[r.IntN(len(values))]
	}
	return rows
}

// expectation returns the mean raw scores of a row of which only the features in the bitset known are given.
func expectation(f *Forest, row []float64, known uint) []float64 {
	scores := make([]float64, f.Outputs())
	var visit func(t *Tree, i int32, share float64)
	visit = func(t *Tree, i int32, share float64) {
		switch n := &t.Nodes[i]; {
		case n.IsLeaf():
			for j, value := range t.Leaf(int(i)) {
				scores[t.Output+j] += share * value
			}
		case known>>n.Feature&1 == 0:
			left := 0.5
			if n.Cover > 0 {
				left = t.Nodes[n.Left].Cover / n.Cover
			}
			visit(t, n.Left, share*left)
			visit(t, n.Right, share*(1-left))
		case n.GoesLeft(row[n.Feature]):
			visit(t, n.Left, share)
		default:
			visit(t, n.Right, share)
		}
	}
	for i := range f.Trees {
		visit(&f.Trees[i], 0, 1)
	}
	for i, base := range f.Base {
		scores[i] += base
	}
	return scores
}

func compile(t *testing.T, f *Forest) *Predictor {
	t.Helper()
	p, err := f.Compile()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestPredictorEqualsAPlainWalk(t *testing.T) {
	for seed := range uint64(25) {
		r := rand.New(rand.NewPCG(seed, 0))
		f := randomForest(r)
		if seed == 0 { // several tiles of trees
			for len(f.Trees) < 300 {
				f.Trees = append(f.Trees, randomForest(r).Trees...)
			}
		}
		p, rows := compile(t, f), randomRows(r, 700)
		scores, single := slices.Repeat([]float64{7}, 3*700), make([]float64, 3)
		p.Raw(scores, rows)
		for i := range 700 {
			row := rows[4*i:][:4]
			if want := expectation(f, row, 0b1111); !slices.Equal(scores[3*i:][:3], want) {
				t.Fatalf("seed %d, row %v: got %v, want %v", seed, row, scores[3*i:][:3], want)
			}
			narrow := make([]float32, 4)
			for j := range row {
				narrow[j] = float32(row[j])
				row[j] = float64(narrow[j])
			}
			p.Raw32(single, narrow)
			if !slices.Equal(single, expectation(f, row, 0b1111)) {
				t.Fatalf("seed %d, row %v: wrong float32 result %v", seed, row, single)
			}
		}
	}
}

func TestContributionsAreShapleyValues(t *testing.T) {
	weights := []float64{1.0 / 4, 1.0 / 12, 1.0 / 12, 1.0 / 4} // |S|!(3-|S|)!/4!
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		f, row := randomForest(r), randomRows(r, 1)
		want := make([]float64, 3*5)
		for known := range uint(1 << 4) {
			for output, without := range expectation(f, row, known) {
				if known == 0 {
					want[5*output+4] = without
				}
				for feature := range 4 {
					if known>>feature&1 == 0 {
						want[5*output+feature] += weights[bits.OnesCount(known)] * (expectation(f, row, known|1<<feature)[output] - without)
					}
				}
			}
		}
		got, err := compile(t, f).Contributions(row)
		if err != nil || !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-12 }) {
			t.Fatalf("seed %d: got %v, %v, want %v", seed, got, err, want)
		}
	}
}

// Sparse data yields long chains of splits on distinct features. In this one only the last leaf has a value, and every
// split keeps the same share of the data, so the features have equal contributions.
func TestContributionsOfDeepTrees(t *testing.T) {
	for _, depth := range []int{1, 2, 7, 100, MaxExplainedDepth} {
		const share = 0.99
		nodes := []Node{{Cover: 1}}
		for feature := range int32(depth) {
			n := &nodes[2*feature]
			n.Feature, n.Right, n.Left = feature, 2*feature+1, 2*feature+2
			nodes = append(nodes, Node{Cover: n.Cover * (1 - share)}, Node{Cover: n.Cover * share})
		}
		nodes[2*depth].Value = 1
		f := &Forest{Features: make([]Feature, depth), Base: []float64{0}, Trees: []Tree{{Nodes: nodes}}}
		bias := math.Pow(share, float64(depth))
		want := append(slices.Repeat([]float64{(1 - bias) / float64(depth)}, depth), bias)
		got, err := compile(t, f).Contributions(make([]float64, depth))
		if err != nil || !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-12 }) {
			t.Errorf("depth %d: got %v…, %v, want %v", depth, got[0], err, want[0])
		}
	}
}

func stump() *Forest {
	return &Forest{
		Features: []Feature{{Name: "x"}, {Name: "c", Categorical: true, Categories: []string{"a"}, Keys: []uint64{300}}},
		Base:     []float64{1},
		Trees:    []Tree{{Nodes: []Node{{Left: 1, Right: 2, Threshold: 2, Cover: 3, Gain: 4}, {Value: -1, Cover: 1}, {Value: 1, Cover: 2}}}},
	}
}

func TestContributionsNeedCovers(t *testing.T) {
	f := stump()
	f.Trees[0].Nodes[0].Cover = 0
	if _, err := compile(t, f).Contributions([]float64{0, 0}); err == nil {
		t.Error("got no error")
	}
}

func TestImportanceAddsGains(t *testing.T) {
	f := stump()
	f.Trees = append(f.Trees, f.Trees[0])
	if got := f.Importance(); !slices.Equal(got, []float64{8, 0}) {
		t.Errorf("got %v", got)
	}
}

func TestLinks(t *testing.T) {
	for link, want := range map[Link]func(x float64) float64{
		Identity:     func(x float64) float64 { return x },
		Sigmoid:      func(x float64) float64 { return 1 / (1 + math.Exp(-x)) },
		Softmax:      func(x float64) float64 { return math.Exp(x) / (math.Exp(-20) + math.Exp(-1) + math.Exp(3)) },
		Exp:          math.Exp,
		Softplus:     func(x float64) float64 { return math.Log1p(math.Exp(x)) },
		SignedSquare: func(x float64) float64 { return math.Copysign(x*x, x) },
	} {
		scores := []float64{-10, -0.5, 1.5}
		(&Forest{Base: make([]float64, 3), Link: link, LinkScale: 2}).ApplyLink(scores)
		for i, x := range []float64{-20, -1, 3} {
			if math.Abs(scores[i]/want(x)-1) > 1e-6 { // a few ulps of float32
				t.Errorf("link %d of %v: got %v, want %v", link, x, scores[i], want(x))
			}
		}
	}
}

func TestSortedLinkSortsEachRow(t *testing.T) {
	scores := []float64{3, 1, 2, 0, -1, 5}
	(&Forest{Base: make([]float64, 3), Link: Sorted}).ApplyLink(scores)
	if want := []float64{1, 2, 3, -1, 0, 5}; !slices.Equal(scores, want) {
		t.Errorf("got %v, want %v", scores, want)
	}
}

// Predictor reads its nodes without bounds checks, so it relies on each of these.
func TestValidate(t *testing.T) {
	for want, damage := range map[string]func(f *Forest, root *Node){
		"number of outputs": func(f *Forest, _ *Node) { f.Base = nil },
		"unknown link":      func(f *Forest, _ *Node) { f.Link = numLinks },
		"no nodes":          func(f *Forest, _ *Node) { f.Trees[0].Nodes = nil },
		"does not exist":    func(f *Forest, _ *Node) { f.Trees[0].Output = 1 },
		"leaf vectors":      func(f *Forest, _ *Node) { f.Trees[0].Width = 1 },
		"value, cover":      func(f *Forest, _ *Node) { f.Trees[0].Nodes[1].Value = math.Inf(1) },
		"children 1 and 3":  func(_ *Forest, root *Node) { root.Right = 3 },
		"children 1 and 0":  func(_ *Forest, root *Node) { root.Right = 0 },
		"two parents":       func(_ *Forest, root *Node) { root.Right = 1 },
		"no parent":         func(_ *Forest, root *Node) { *root = Node{} },
		"feature 2":         func(_ *Forest, root *Node) { root.Feature = 2 },
		"threshold is NaN":  func(_ *Forest, root *Node) { root.Threshold = math.NaN() },
		"increasing order":  func(_ *Forest, root *Node) { root.Categories = []int32{2, 2} },
	} {
		f := stump()
		damage(f, &f.Trees[0].Nodes[0])
		if _, err := f.Compile(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that contains %q", err, want)
		}
	}
}

// Digests of trained models depend on these bytes.
func TestSerializationIsStable(t *testing.T) {
	const want = "77656972747265650100000000000000000001000000000000f03f02017800000001630101016101ac020100000003010000000000000840" +
		"02000000000000000000104000000000000000004000000000000000f03f000000000000f0bf000000000000000040000000000000f03f7a4db12a"
	data, err := stump().MarshalBinary()
	if got := hex.EncodeToString(data); err != nil || got != want {
		t.Errorf("got %s, %v", got, err)
	}
	for i := range data {
		flipped := slices.Clone(data)
		flipped[i] ^= 1
		if new(Forest).UnmarshalBinary(data[:i]) == nil || new(Forest).UnmarshalBinary(flipped) == nil {
			t.Errorf("accepted a file that is cut or damaged at byte %d", i)
		}
	}
}

func TestSerializationKeepsPredictions(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 2))
		f, decoded := randomForest(r), new(Forest)
		data, _ := f.MarshalBinary()
		if err := decoded.UnmarshalBinary(data); err != nil {
			t.Fatal(err)
		}
		if again, _ := decoded.MarshalBinary(); !bytes.Equal(again, data) {
			t.Fatalf("seed %d: the second serialization differs", seed)
		}
		for row := range slices.Chunk(randomRows(r, 20), 4) {
			if !slices.Equal(expectation(f, row, 0b0111), expectation(decoded, row, 0b0111)) {
				t.Fatalf("seed %d: the scores of %v differ", seed, row)
			}
		}
	}
}

func FuzzUnmarshalBinary(f *testing.F) {
	for _, seed := range []*Forest{stump(), randomForest(rand.New(rand.NewPCG(1, 1)))} {
		data, _ := seed.MarshalBinary()
		f.Add(data[:len(data)-crc32.Size])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var decoded Forest
		if decoded.UnmarshalBinary(binary.LittleEndian.AppendUint32(slices.Clip(data), crc32.ChecksumIEEE(data))) != nil {
			return
		}
		p, row := compile(t, &decoded), make([]float64, len(decoded.Features))
		p.Predict(make([]float64, decoded.Outputs()), row)
		_, _ = p.Contributions(row) // It may fail, but not panic.
	})
}
