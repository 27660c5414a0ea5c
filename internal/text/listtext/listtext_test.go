package listtext

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func elementsOf(field, separator string) (elements []string) {
	for element := range Elements(field, separator) {
		elements = append(elements, strings.TrimSpace(element))
	}
	return elements
}

func TestElements(t *testing.T) {
	for _, c := range []struct {
		field, separator string
		want             []string
	}{
		{"3|17", "|", []string{"3", "17"}},
		{"[3, 17]", "|", []string{"3", "17"}},
		{"[3,17]", ",", []string{"3", "17"}},
		{"[3, 17]", " ", []string{"3", "17"}},
		{"[3;17]", ";", []string{"3", "17"}},
		{"[ 3 17\n  8]", "|", []string{"3", "17", "8"}},
		{"{3,17}", "^", []string{"3", "17"}},
		{"(3,)", "|", []string{"3"}},
		{"[np.int64(3), np.str_('a)')]", "|", []string{"3", "a)"}},
		{`['a, b', "it's", 'x\'y\xe9']`, ",", []string{"a, b", "it's", "x'yé"}},
		{`["\ud83d\ude00","a\/b"]`, "|", []string{"😀", "a/b"}},
		{`['New York' 'Rome']`, "|", []string{"New York", "Rome"}},
		{`{a,"b c",NULL}`, "|", []string{"a", "b c", ""}},
		{`[None, 'None']`, "|", []string{"", "None"}},
		{"[New York]", "|", []string{"New York"}},
		{"[Heat (1995), Up]", "|", []string{"Heat (1995)", "Up"}},
		{"[]", "|", nil},
		{"{}", ",", nil},
		{`'a','b,c'`, ",", []string{"a", "b,c"}},
		{"3|17", ",", []string{"3", "17"}},
		{"a|b,c", ",", []string{"a|b", "c"}},
		{"3 17", "|", []string{"3 17"}},
		{"(no genres listed)", "|", []string{"(no genres listed)"}},
		{"'Til Death|Up", "|", []string{"'Til Death", "Up"}},
		{"[[1, 2], [3]]", "|", []string{"[[1, 2], [3]]"}},
		{`{"a": 1}`, "|", []string{`{"a": 1}`}},
		// The typed list ["[CLS]", "a"] is joined with a bar, and must equal its string.
		{"[CLS]|a", "|", []string{"CLS", "a"}},
		{`["[CLS]", "a"]`, "|", []string{"CLS", "a"}},
	} {
		if got := elementsOf(c.field, c.separator); !slices.Equal(got, c.want) {
			t.Errorf("%s at %q: got %q, want %q", c.field, c.separator, got, c.want)
		}
	}
}

func FuzzElements(f *testing.F) {
	for _, field := range []string{`['a', "b\n"]`, "[np.int64(3) 4]", "((a,),)", `{"`, "[1 2 3 ... 7 8 9]", `'\`, "[,]"} {
		f.Add(field, ",")
	}
	f.Fuzz(func(t *testing.T, field, separator string) {
		IsAbbreviated(field)
		if n := len(elementsOf(field, separator+";")) + len(elementsOf(field, " ")); n > 2*len(field)+2 {
			t.Errorf("%q has %d elements", field, n)
		}
	})
}

func TestSampleFindsSeparator(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(words string) string {
		all := strings.Split(words, "/")
		return all[random.IntN(len(all))]
	}
	list := func(separator string, element func() string) func() string {
		return func() string {
			elements := make([]string, 1+random.IntN(4))
			for i := range elements {
				elements[i] = element()
			}
			return strings.Join(elements, separator)
		}
	}
	id := func() string { return fmt.Sprint("N", random.IntN(1_000_000)) }
	tag := func() string { return pick("comedy/drama/horror/war/crime/music/sport/family") }
	word := func() string { return pick("the/film/was/very/good/not/bad/a/plot/is") }
	for name, c := range map[string]struct {
		value            func() string
		stated, inferred string
	}{
		"ids with spaces":  {list(" ", id), " ", " "},
		"ids with commas":  {list(", ", id), ",", ","},
		"ids with carets":  {list("^", id), "^", "^"},
		"tags":             {list(";", tag), ";", ";"},
		"tags with spaces": {list(" ", tag), " ", " "},
		"short prose":      {list(" ", word), " ", ""},
		"single ids":       {id, "", ""},
		"cities":           {func() string { return pick("New York/New Delhi/San Jose/Rome/Los Angeles") }, "", ""},
		"places":           {func() string { return pick("Rome, Italy/Oslo, Norway/Milan, Italy") }, "", ""},
		"levels":           {func() string { return fmt.Sprint("Level ", random.IntN(50)) }, "", ""},
		"phone numbers":    {func() string { return fmt.Sprint(500+random.IntN(99), " ", 1000+random.IntN(8999)) }, " ", ""},
	} {
		var sample Sample
		for range 1000 {
			sample.Add(c.value())
		}
		if stated, _ := sample.ListSeparator(); stated != c.stated || sample.InferSeparator() != c.inferred {
			t.Errorf("%s: got %q and %q, want %q and %q", name, stated, sample.InferSeparator(), c.stated, c.inferred)
		}
	}
}
