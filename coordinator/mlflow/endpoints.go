package mlflow

import "context"

// route is an endpoint with the permission that it requires.
type route struct {
	permission Permission
	serve      endpoint
}

// endpoints returns all routes, keyed by method and path after "/api/". Requests for any other route are denied.
func (s *Service) endpoints() map[string]route {
	return map[string]route{
		"POST 2.0/mlflow/experiments/create":                {permCreate, handler(s.createExperiment)},
		"GET 2.0/mlflow/experiments/get":                    {permRead, handler(s.getExperiment)},
		"GET 2.0/mlflow/experiments/get-by-name":            {permRead, handler(s.getExperimentByName)},
		"POST 2.0/mlflow/experiments/search":                {permRead, handler(s.searchExperiments)},
		"GET 2.0/mlflow/experiments/search":                 {permRead, handler(s.searchExperiments)},
		"POST 2.0/mlflow/experiments/update":                {permManage, handler(s.renameExperiment)},
		"POST 2.0/mlflow/experiments/delete":                {permManage, handler(s.deleteExperiment)},
		"POST 2.0/mlflow/experiments/restore":               {permManage, handler(s.restoreExperiment)},
		"POST 2.0/mlflow/experiments/set-experiment-tag":    {permWrite, handler(s.setExperimentTag)},
		"POST 2.0/mlflow/experiments/delete-experiment-tag": {permWrite, handler(s.deleteExperimentTag)},
		"POST 2.0/mlflow/experiments/search-datasets":       {permRead, handler(s.searchData)},

		"POST 2.0/mlflow/runs/create":        {permCreate, handler(s.createRun)},
		"GET 2.0/mlflow/runs/get":            {permRead, handler(s.getRun)},
		"POST 2.0/mlflow/runs/update":        {permWrite, handler(s.updateRun)},
		"POST 2.0/mlflow/runs/delete":        {permWrite, handler(s.deleteRun)},
		"POST 2.0/mlflow/runs/restore":       {permWrite, handler(s.restoreRun)},
		"POST 2.0/mlflow/runs/search":        {permRead, handler(s.searchRuns)},
		"POST 2.0/mlflow/runs/log-metric":    {permWrite, handler(s.logMetric)},
		"POST 2.0/mlflow/runs/log-parameter": {permWrite, handler(s.logParam)},
		"POST 2.0/mlflow/runs/log-batch":     {permWrite, handler(s.logBatch)},
		"POST 2.0/mlflow/runs/set-tag":       {permWrite, handler(s.setTag)},
		"POST 2.0/mlflow/runs/delete-tag":    {permWrite, handler(s.deleteTag)},
		"POST 2.0/mlflow/runs/log-inputs":    {permWrite, handler(s.logInputs)},
		"POST 2.0/mlflow/runs/outputs":       {permWrite, handler(s.logOutputs)},
		"POST 2.0/mlflow/runs/log-model":     {permWrite, handler(s.logModel)},

		"GET 2.0/mlflow/metrics/get-history":               {permRead, handler(s.getHistory)},
		"GET 2.0/mlflow/metrics/get-history-bulk-interval": {permRead, handler(s.getHistories)},
		"GET 2.0/mlflow/metrics/get-history-bulk":          {permRead, handler(s.getHistories)},

		"GET 2.0/mlflow/artifacts/list": {permRead, handler(s.listRunFiles)},
		// These manage artifact paths. The proxy transfers the content.
		"GET 2.0/mlflow-artifacts/artifacts":              {permRead, handler(s.listFiles)},
		"PUT 2.0/mlflow-artifacts/artifacts/{path...}":    {permWrite, s.putFile},
		"DELETE 2.0/mlflow-artifacts/artifacts/{path...}": {permWrite, s.deleteFiles},
		"GET 3.0/mlflow/server-info":                      {permRead, handler(s.serverInfo)},

		"POST 2.0/mlflow/logged-models":                                 {permCreate, handler(s.createModel)},
		"POST 2.0/mlflow/logged-models/search":                          {permRead, handler(s.searchModels)},
		"GET 2.0/mlflow/logged-models/{model_id}":                       {permRead, handler(s.getModel)},
		"PATCH 2.0/mlflow/logged-models/{model_id}":                     {permWrite, handler(s.finalizeModel)},
		"DELETE 2.0/mlflow/logged-models/{model_id}":                    {permWrite, handler(s.deleteModel)},
		"POST 2.0/mlflow/logged-models/{model_id}/params":               {permWrite, handler(s.addModelParams)},
		"PATCH 2.0/mlflow/logged-models/{model_id}/tags":                {permWrite, handler(s.tagModel)},
		"DELETE 2.0/mlflow/logged-models/{model_id}/tags/{tag_key}":     {permWrite, handler(s.untagModel)},
		"GET 2.0/mlflow/logged-models/{model_id}/artifacts/directories": {permRead, handler(s.listModelFiles)},

		"POST 2.0/mlflow/registered-models/create":              {permCreate, handler(s.createRegistered)},
		"POST 2.0/mlflow/registered-models/rename":              {permManage, handler(s.renameRegistered)},
		"PATCH 2.0/mlflow/registered-models/update":             {permWrite, handler(s.updateRegistered)},
		"DELETE 2.0/mlflow/registered-models/delete":            {permManage, handler(s.deleteRegistered)},
		"GET 2.0/mlflow/registered-models/get":                  {permRead, handler(s.getRegistered)},
		"GET 2.0/mlflow/registered-models/search":               {permRead, handler(s.searchRegistered)},
		"POST 2.0/mlflow/registered-models/get-latest-versions": {permRead, handler(s.latestVersions)},
		"GET 2.0/mlflow/registered-models/get-latest-versions":  {permRead, handler(s.latestVersions)},
		"POST 2.0/mlflow/registered-models/set-tag":             {permWrite, handler(s.tagRegistered)},
		"DELETE 2.0/mlflow/registered-models/delete-tag":        {permWrite, handler(s.untagRegistered)},
		"POST 2.0/mlflow/registered-models/alias":               {permManage, handler(s.setAlias)},
		"DELETE 2.0/mlflow/registered-models/alias":             {permManage, handler(s.deleteAlias)},
		"GET 2.0/mlflow/registered-models/alias":                {permRead, handler(s.versionByAlias)},
		"POST 2.0/mlflow/model-versions/create":                 {permCreate, handler(s.createVersion)},
		"PATCH 2.0/mlflow/model-versions/update":                {permWrite, handler(s.updateVersion)},
		"POST 2.0/mlflow/model-versions/transition-stage":       {permManage, handler(s.stageVersion)},
		"DELETE 2.0/mlflow/model-versions/delete":               {permManage, handler(s.deleteVersion)},
		"GET 2.0/mlflow/model-versions/get":                     {permRead, handler(s.getVersion)},
		"GET 2.0/mlflow/model-versions/search":                  {permRead, handler(s.searchVersions)},
		"GET 2.0/mlflow/model-versions/get-download-uri":        {permRead, handler(s.versionFiles)},
		"POST 2.0/mlflow/model-versions/set-tag":                {permWrite, handler(s.tagVersion)},
		"DELETE 2.0/mlflow/model-versions/delete-tag":           {permWrite, handler(s.untagVersion)},

		"POST 3.0/mlflow/traces":             {permWrite, handler(s.startTrace)},
		"GET 3.0/mlflow/traces/{trace_id}":   {permRead, handler(s.getTrace)},
		"POST 3.0/mlflow/traces/search":      {permRead, handler(s.searchTraces)},
		"POST 2.0/mlflow/traces/link-to-run": {permWrite, handler(s.linkTraces)},
	}
}

// serverInfo reports the capabilities of the server.
func (s *Service) serverInfo(context.Context, *emptyResponse) (any, error) {
	return map[string]any{"store_type": "WeirStore", "artifact_serving_enabled": true, "workspaces_enabled": false}, nil
}
