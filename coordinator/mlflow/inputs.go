package mlflow

import (
	"context"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxDatasetFieldBytes is the size above which a dataset's source, schema or profile is dropped, to keep run records
// small.
const maxDatasetFieldBytes = 16 << 10

type wireInputs struct {
	Data   []wireDataInput `json:"dataset_inputs,omitempty"`
	Models []wireModelUse  `json:"model_inputs,omitempty"`
}

type wireOutputs struct {
	Models []wireModelUse `json:"model_outputs,omitempty"`
}

type wireDataInput struct {
	Tags []pair      `json:"tags,omitempty"`
	Data wireDataset `json:"dataset"`
}

type wireDataset struct {
	Name       string `json:"name"`
	Digest     string `json:"digest"`
	SourceType string `json:"source_type,omitempty"`
	Source     string `json:"source,omitempty"`
	Schema     string `json:"schema,omitempty"`
	Profile    string `json:"profile,omitempty"`
}

type wireModelUse struct {
	ID   string  `json:"model_id"`
	Step jsonInt `json:"step,omitempty"`
}

func inputsToWire(logged *weirv1.Logged) (in wireInputs, out wireOutputs) {
	for _, d := range logged.GetData() {
		in.Data = append(in.Data, wireDataInput{sortedPairs(d.Tags), wireDataset{d.Name, d.Digest, d.SourceType, d.Source, d.Schema, d.Profile}})
	}
	for _, m := range logged.GetModels() {
		use := wireModelUse{m.Id, jsonInt(m.Step)}
		if m.Made {
			out.Models = append(out.Models, use)
		} else {
			in.Models = append(in.Models, use)
		}
	}
	return in, out
}

type logInputs struct {
	runRef
	Data   []wireDataInput `json:"datasets"`
	Models []wireModelUse  `json:"models"`
}

func (s *Service) logInputs(ctx context.Context, req *logInputs) (any, error) {
	log := new(weirv1.RunLog)
	truncate := func(text string) string {
		if len(text) > maxDatasetFieldBytes {
			return ""
		}
		return text
	}
	for _, in := range req.Data {
		d := &weirv1.LoggedData{
			Name: in.Data.Name, Digest: in.Data.Digest, SourceType: in.Data.SourceType, Source: truncate(in.Data.Source),
			Schema: truncate(in.Data.Schema), Profile: truncate(in.Data.Profile), Tags: addPairs(nil, in.Tags),
		}
		log.Data = append(log.Data, d)
	}
	for _, m := range req.Models {
		log.Models = append(log.Models, &weirv1.LoggedModel{Id: m.ID, Step: int64(m.Step)})
	}
	_, err := s.changeRun(ctx, req.runRef, log)
	return emptyResponse{}, err
}

func (s *Service) logOutputs(ctx context.Context, req *logInputs) (any, error) {
	log := new(weirv1.RunLog)
	for _, m := range req.Models {
		log.Models = append(log.Models, &weirv1.LoggedModel{Id: m.ID, Step: int64(m.Step), Made: true})
	}
	_, err := s.changeRun(ctx, req.runRef, log)
	return emptyResponse{}, err
}

type dataSummary struct {
	Experiment string `json:"experiment_id"`
	Name       string `json:"name"`
	Digest     string `json:"digest"`
	Context    string `json:"context,omitempty"`
}

// searchData lists the datasets that the newest runs of the experiments used.
func (s *Service) searchData(ctx context.Context, req *searchRuns) (any, error) {
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	found := make(map[dataSummary]bool)
	for _, id := range req.Experiments {
		if all[id] == nil {
			continue
		}
		query := Query{Limit: 1000}
		if query.Filter, err = parseRunFilter("", nil); err != nil {
			return nil, err
		}
		query.Filter.Conditions = append(query.Filter.Conditions, ofWorkflows(all[id].Names))
		runs, _, err := s.cluster.Runs(ctx, query)
		if err != nil {
			return nil, err
		}
		for _, run := range runs {
			for _, d := range run.GetLogged().GetData() {
				found[dataSummary{id, d.Name, d.Digest, d.Tags["mlflow.data.context"]}] = true
			}
		}
	}
	return map[string][]dataSummary{"dataset_summaries": slices.Collect(maps.Keys(found))}, nil
}

// logModel records the metadata of a model that an MLflow 2 client logged as run artifacts.
func (s *Service) logModel(ctx context.Context, req *struct {
	runRef
	Model string `json:"model_json"`
},
) (any, error) {
	return s.setTag(ctx, &runKeyValue{req.runRef, pair{"mlflow.log-model.history", "[" + req.Model + "]"}})
}
