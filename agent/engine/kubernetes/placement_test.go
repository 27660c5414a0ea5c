package kubernetes

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

func TestEligibleNodes(t *testing.T) {
	content, err := yaml.YAMLToJSON([]byte(`
- metadata: {name: office, labels: {pool: office, generation: "3"}}
- metadata: {name: bare}
- metadata: {name: training, labels: {pool: training, generation: "10"}}
  spec: {taints: [{key: training, effect: NoSchedule}]}
- metadata: {name: spot, labels: {pool: training, spot: ""}}
  spec: {taints: [{key: sla, value: "900", effect: NoExecute}, {key: soft, effect: PreferNoSchedule}]}
`))
	var nodes []machine
	if err == nil {
		err = json.Unmarshal(content, &nodes)
	}
	if err != nil {
		t.Fatal(err)
	}
	const tolerateAll = "tolerations: [{operator: Exists}]\n"
	affinity := func(terms string) string {
		return "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [" + terms + "]}}}"
	}
	expression := func(requirements string) string { return affinity("{matchExpressions: [" + requirements + "]}") }
	const inTraining = "{key: pool, operator: In, values: [training]}"
	for _, test := range []struct{ spec, want string }{
		{"{}", "office bare"},
		{"tolerations: [{key: training, effect: NoSchedule}]", "office bare training"},
		{"tolerations: [{key: training, effect: NoExecute}]", "office bare"},
		{"tolerations: [{key: sla}]", "office bare"},
		{"tolerations: [{key: sla, operator: Equal, value: '900'}]", "office bare spot"},
		{"tolerations: [{key: sla, operator: Gt, value: '800'}]", "office bare spot"},
		{"tolerations: [{key: sla, operator: Lt, value: '900'}]", "office bare"},
		{"tolerations: [{key: training, effect: NoSchedule}]\n" + expression(inTraining), "training"},
		{tolerateAll + "nodeSelector: {spot: ''}", "spot"},
		{tolerateAll + "nodeName: bare", "bare"},
		{tolerateAll + expression("{key: pool, operator: NotIn, values: [training]}"), "office bare"},
		{tolerateAll + expression("{key: spot, operator: Exists}"), "spot"},
		{tolerateAll + expression(inTraining+", {key: spot, operator: DoesNotExist}"), "training"},
		{tolerateAll + expression("{key: generation, operator: Gt, values: ['4']}"), "training"},
		{tolerateAll + expression("{key: generation, operator: Lt, values: ['4']}"), "office"},
		{
			tolerateAll + affinity("{matchExpressions: ["+inTraining+"]}, {matchFields: [{key: metadata.name, operator: In, values: [bare]}]}"),
			"bare training spot",
		},
		{affinity("{}"), ""},
		{"affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1}]}}", "office bare"},
	} {
		var spec object
		if err := yaml.Unmarshal([]byte(test.spec), &spec); err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, node := range nodes {
			node.Status.Conditions = []condition{{Type: "Ready", Status: "True"}}
			if node.accepts(spec) {
				names = append(names, node.Metadata.Name)
			}
		}
		if got := strings.Join(names, " "); got != test.want {
			t.Errorf("%s\ngot %q, want %q", test.spec, got, test.want)
		}
	}
}
