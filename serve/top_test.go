package serve

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// newShop returns a model with random rows for the values 0 to 599 of each category. With a catalog, those are its items.
func newShop(tb testing.TB, spec model.Spec, categories ...string) servable {
	must := func(err error) {
		if err != nil {
			tb.Fatal(err)
		}
	}
	schema := model.Schema{Edition: edition.Newest, Label: "click", Classes: []string{"0", "1"}, Categories: categories}
	if spec.Catalog != nil {
		schema.Label, schema.Classes, schema.Positives, schema.Target = "", nil, true, &model.Feature{Scale: 1}
	}
	m, err := model.New(spec, schema)
	must(err)
	b := &model.Bundle{Spec: spec, Schema: schema, Parameters: make([]float32, m.NumParameters())}
	m.Initialize(b.Parameters, 0, 1)
	parsed, err := schema.ParseCategories(categories)
	must(err)
	keys, err := model.BindCategories(parsed, func(name string) (int, error) { return slices.Index(model.Columns(parsed), name), nil })
	must(err)
	var all, itemKeys []uint64
	names := make(map[uint64]string)
	for i := range 600 {
		record, _, err := keys.Read(nil, slices.Repeat([]string{fmt.Sprint(i)}, 8))
		must(err)
		all, itemKeys, names[record[0]] = append(all, record...), append(itemKeys, record[0]), fmt.Sprint(i)
	}
	random := rand.New(rand.NewPCG(1, 0))
	values := func(n int) (list []float32) {
		for range n {
			list = append(list, (random.Float32()-0.5)/2)
		}
		return list
	}
	all = slices.Compact(slices.Sorted(slices.Values(all)))
	b.Rows, err = m.NewRows(all, values(len(all)*m.Tables()[0].Dimension))
	must(err)
	slices.Sort(itemKeys)
	if spec.Catalog != nil {
		b.Catalog = &model.Catalog{Keys: itemKeys, Dimension: spec.Factors, Vectors: values(len(itemKeys) * spec.Factors)}
		for _, key := range itemKeys {
			b.Catalog.Names = append(b.Catalog.Names, names[key])
		}
	}
	l, err := newNative(b, m)
	must(err)
	return servable{cacheEntry: &cacheEntry{loadedModel: l}, name: "shop", version: &weirv1.ServedVersion{Version: 1}, stats: new(versionStats)}
}

func newRequestJob(tb testing.TB, s servable, path, body string) *job {
	j := newJob(tb.Context(), s, &protocol.Request{
		Deployment: s.name, Version: s.version, Method: http.MethodPost, Path: path, Body: []byte(body), Header: protocol.Header{JSONBytes: -1},
	})
	j.Value = j
	return j
}

// outcome computes a job alone, and returns its response or error.
func outcome(j *job) string {
	compute([]*item{&j.item}, maxTestBytes)
	if j.err != nil {
		return j.err.Error()
	}
	return string(j.response.Body)
}

// shopRequest returns a V2 request for one user and the items from 0 on, either broadcast or with complete records.
func shopRequest(items int, history string, isComplete bool) string {
	columns := map[string][]string{"user": {"7"}, "history": {history}, "weights": {strings.ReplaceAll(history, "9999", "0.25")}}
	for name, values := range columns {
		if isComplete {
			columns[name] = slices.Repeat(values, items)
		}
	}
	for i := range items {
		columns["item"], columns["tags"] = append(columns["item"], fmt.Sprint(i)), append(columns["tags"], strings.Repeat(fmt.Sprint(i, "|"), i%3))
	}
	var inputs []string
	for _, name := range []string{"user", "history", "weights", "item", "tags"} {
		data, _ := json.Marshal(columns[name])
		inputs = append(inputs, fmt.Sprintf(`{"name":%q,"datatype":"BYTES","shape":[%d],"data":%s}`, name, len(columns[name]), data))
	}
	return `{"inputs":[` + strings.Join(inputs, ",") + `]}`
}

func TestBroadcastEqualsCompleteRecords(t *testing.T) {
	for _, s := range []servable{
		newShop(t, model.Spec{}, "item", "user", "user * item"),
		newShop(t, model.Spec{Factors: 8}, "item", "user", "each(history) as item"),
		newShop(t, model.Spec{Factors: 5, Layers: []model.Layer{{Type: "dense", Units: 7, Activation: "tanh"}}},
			"each(tags)", "mean(each(history), weights)", "item", "each(history) * item", "sum(each(history))"),
		newShop(t, model.Spec{Factors: 8, Catalog: &model.CatalogSpec{By: "item"}}, "item", "user", "each(history) as item"),
	} {
		for _, history := range []string{"", "3", "1|9999|5||700|5"} {
			for _, items := range []int{2, 700} {
				want := outcome(newRequestJob(t, s, protocol.PathInfer, shopRequest(items, history, true)))
				got := outcome(newRequestJob(t, s, protocol.PathInfer, shopRequest(items, history, false)))
				if got != want || !strings.Contains(got, `"outputs"`) {
					t.Errorf("%v, history %q, %d items: got %.300s, want %.300s", s.schema.Categories, history, items, got, want)
				}
			}
		}
	}
}

type ranked struct {
	Name   string
	Score  float32
	Record int
}

func parseRanked(t *testing.T, body string) []ranked {
	t.Helper()
	var response struct{ Predictions []ranked }
	if err := json.Unmarshal([]byte(body), &response); err != nil {
		t.Fatal(body)
	}
	return response.Predictions
}

func candidatesRequest(user, parameters string) string {
	var rows []string
	for i := range 600 {
		rows = append(rows, fmt.Sprintf(`{"item":%d,"impression":"i%[1]d"}`, i))
	}
	return fmt.Sprintf(`{"instances":[%s],"context":{"user":%s},"parameters":{%s}}`, strings.Join(rows, ","), user, parameters)
}

func TestTopReturnsAndObservesTheBestCandidates(t *testing.T) {
	s := newShop(t, model.Spec{Factors: 8}, "item", "user")
	plain := newRequestJob(t, s, protocol.PathPredictV1, candidatesRequest("7", ""))
	outcome(plain)
	var want []ranked
	for i := range 600 {
		want = append(want, ranked{fmt.Sprint(i), plain.result.Values[2*i+1], i})
	}
	slices.SortFunc(want, func(a, b ranked) int { return cmp.Compare(b.Score, a.Score) })
	j := newRequestJob(t, s, protocol.PathPredictV1, candidatesRequest("7", `"top":2,"exclude":[`+want[0].Name+`,"none"]`))
	if got := parseRanked(t, outcome(j)); !slices.Equal(got, want[1:3]) {
		t.Errorf("got %v, want %v", got, want[1:3])
	}
	o := observe(j)
	kept := protocol.Spread(s.protocol.Column(j.request, "impression", maxTestBytes), j.query.Origins(), o.records.Count)
	if got, want := fmt.Sprint(o.records.Columns, o.values[3], kept), fmt.Sprintf("[[%s %s] [7 7]] %v [i%[1]s i%[2]s]", want[1].Name, want[2].Name, want[2].Score); got != want {
		t.Errorf("observed %s, want %s", got, want)
	}
}

func TestCatalogSearchEqualsRankingAllItems(t *testing.T) {
	s := newShop(t, model.Spec{Factors: 40, Catalog: &model.CatalogSpec{By: "item"}}, "item", "user")
	var batch []*item
	var want [][]ranked
	for user := range 3 {
		best := parseRanked(t, outcome(newRequestJob(t, s, protocol.PathPredictV1, candidatesRequest(fmt.Sprint(user), `"top":6`))))
		for i := range best {
			best[i].Record = 1
		}
		body := fmt.Sprintf(`{"instances":[{"user":"new"},{"user":%d}],"parameters":{"top":5,"exclude":[[],[%q]]}}`, user, best[0].Name)
		batch, want = append(batch, &newRequestJob(t, s, protocol.PathPredictV1, body).item), append(want, best[1:])
	}
	compute(batch, maxTestBytes)
	for i, item := range batch {
		j := item.Value
		if j.err != nil {
			t.Fatal(j.err)
		}
		if got := parseRanked(t, string(j.response.Body))[5:]; !slices.Equal(got, want[i]) || j.query.Records.Columns[0][5] != got[0].Name {
			t.Errorf("user %d: got %v and the records %v, want %v", i, got, j.query.Records.Columns, want[i])
		}
		if got := j.result.Unknown.ByCategory; !slices.Equal(got, []int{0, 1}) {
			t.Errorf("unknown values by category: got %v, want one user", got)
		}
	}
	body, _ := proto.Marshal(&inferencev2.ModelInferRequest{
		Inputs: []*inferencev2.ModelInferRequest_InferInputTensor{
			{Name: "user", Datatype: "INT64", Shape: []int64{1}, Contents: &inferencev2.InferTensorContents{Int64Contents: []int64{0}}},
		},
		Parameters: map[string]*inferencev2.InferParameter{"top": {ParameterChoice: &inferencev2.InferParameter_Int64Param{Int64Param: 2}}},
	})
	j, response := newRequestJob(t, s, "ModelInfer", string(body)), new(inferencev2.ModelInferResponse)
	j.request.Protocol = protocol.GRPC
	if err := proto.Unmarshal([]byte(outcome(j)), response); err != nil || string(response.Outputs[0].Contents.BytesContents[1]) != want[0][0].Name {
		t.Errorf("gRPC: got %v, %v, want %v in second place", response, err, want[0][0])
	}
}

func TestTopOmitsCandidatesThatTheCatalogLacks(t *testing.T) {
	s := newShop(t, model.Spec{Factors: 8, Catalog: &model.CatalogSpec{By: "item"}}, "item", "user")
	for instances, want := range map[string]string{
		`{"item":"new"},{"item":null},{"item":5}`: `"record":2}]`,
		`{"item":"new"}`: `"predictions":[]`,
		`{"item":null}`:  "omit the input",
	} {
		j := newRequestJob(t, s, protocol.PathPredictV1, `{"instances":[`+instances+`],"context":{"user":7},"parameters":{"top":3}}`)
		if got := outcome(j); !strings.Contains(got, want) || len(j.result.Items) > 1 {
			t.Errorf("%s: got %s, want %s", instances, got, want)
		}
	}
}

func TestMisnamedCandidatesDoNotSearchTheCatalog(t *testing.T) {
	s := newShop(t, model.Spec{Factors: 8, Catalog: &model.CatalogSpec{By: "item"}}, "item", "user")
	for _, c := range []struct {
		path, inputs string
		isRefused    bool
	}{
		{protocol.PathPredictV1, `"inputs":{"user":[7],"stock":[1,2]}`, true},
		{protocol.PathPredictV1, `"inputs":{"user":[7,8],"visit":[1,2]}`, false},
		{protocol.PathPredictV1, `"instances":[{"user":7,"items":1},{"user":7,"items":2}]`, true},
		{protocol.PathPredict, `"records":[{"user":"7","stock":[1,2]}]`, true},
		{protocol.PathPredict, `"records":[{"user":"7","visit":1}]`, false},
		{"infer", `"inputs":[{"name":"user","datatype":"BYTES","shape":[1],"data":["7"]},{"name":"stock","datatype":"BYTES","shape":[2],"data":["1","2"]}]`, true},
	} {
		got := outcome(newRequestJob(t, s, c.path, `{`+c.inputs+`,"parameters":{"top":1}}`))
		if strings.Contains(got, "whole catalog") != c.isRefused || strings.Contains(got, `"score"`) == c.isRefused {
			t.Errorf("%s: %s", c.inputs, got)
		}
	}
}

func TestInvalidRankingRequests(t *testing.T) {
	s := newShop(t, model.Spec{Factors: 8}, "item", "user")
	for _, c := range []struct{ user, parameters, want string }{
		{"7", `"top":0`, "from 1 to 10000"},
		{"7", `"top":"3"`, "from 1 to 10000"},
		{"7", `"top":3,"exclude":7`, "JSON list of names"},
		{"7", `"top":3,"exclude":[[],[]]`, "has 2 lists"},
		{"7", `"top":3,"by":"sku"`, `no input "sku"`},
		{"7", `"top":3,"score":"buy"`, "class or label"},
		{"7", `"top":3,"explain":true`, "cannot be combined"},
		{"7", `"top":3,"excludes":["1"]`, `did you mean "exclude"`},
		{"7", `"top_k":3`, `did you mean "top"`},
		{"7", `"top":3,"scor":"1"`, `did you mean "score"`},
		{"7", `"top":3,"filter":"x","stop":1,"content_type":"pd"`, `"unused_parameters":["filter","stop"]}`},
		{"7", `"scores":1`, `"unused_parameters":["scores"]}`},
		{"7", `"top":3},"parameter":{`, `did you mean "parameters"`},
		{"7", `},"top":3,"x":{`, `put it in "parameters"`},
		{"7", `"exclude":["1"]`, "only with the parameter top"},
		{"7", `"exclude":7,"by":[1]`, `"predictions"`},
		{`"` + strings.Repeat("u", maxTestBytes/500) + `"`, "", "repeated for 600 records"},
	} {
		if got := outcome(newRequestJob(t, s, protocol.PathPredictV1, candidatesRequest(c.user, c.parameters))); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200s, want %s", c.parameters, got, c.want)
		}
	}
}

// BenchmarkBroadcast decodes, scores and encodes 500 candidates for a user with a history of 20.
func BenchmarkBroadcast(b *testing.B) {
	for _, factors := range []int{8, 64} {
		s := newShop(b, model.Spec{Factors: factors}, "item", "user", "each(history) as item")
		for _, isComplete := range []bool{true, false} {
			body := shopRequest(500, strings.Repeat("123|456|", 9)+"78|90", isComplete)
			body = body[:strings.Index(body, `{"name":"weights"`)] + body[strings.Index(body, `{"name":"item"`):strings.Index(body, `,{"name":"tags"`)] + "]}"
			j := newRequestJob(b, s, protocol.PathInfer, body)
			b.Run(fmt.Sprintf("factors=%d/complete=%t", factors, isComplete), func(b *testing.B) {
				for b.Loop() {
					compute([]*item{&j.item}, maxTestBytes)
					if j.err != nil {
						b.Fatal(j.err)
					}
				}
			})
		}
	}
}
