package main

// e2e returns the tests of a job that has only end-to-end tests.
func e2e(names string) map[string]string { return map[string]string{"test/e2e": names} }

func kubernetes(names string) map[string]string { return map[string]string{"test/kubernetes": names} }

func hosts(names string) map[string]string { return map[string]string{"test/hosts": names} }

// onCPUBuild returns j with conda-forge's CPU build of PyTorch. The stand-in for CUDA cannot replace the kernels of a CUDA build,
// and that build is too large for an image.
func onCPUBuild(j job) job {
	j.pythonVersions = "frameworks-cpu"
	return j
}

// generatedScripts returns a job that runs python/testdata/scriptgen on fresh seeds. It does not shrink failures, which could
// exceed the job's time.
func generatedScripts(name, pythonVersions, contents string) job {
	j := job{name: name, minutes: 6, contents: contents, exclusive: true, pythonVersions: pythonVersions}
	return runningPython(j, "-m scriptgen --count 300 --minutes 5.5 --jobs 2 --no-shrink")
}

// runningPython returns j with the command and the setup that run its Python with some arguments.
func runningPython(j job, arguments string) job {
	dir, install := j.python()
	j.setup = install
	j.command = "PYTHONPATH=python:python/testdata WEIR_TEST_PYTHON=1 " + dir + "/bin/python " + arguments
	return j
}

// core names the jobs that must have passed on the very code that is released: the generators, the simulator, the upgrade from the
// last release, serving and the installations.
var core = []string{
	"generated", "generated-hosts", "generated-modules", "generated-loops", "generated-workflows", "scriptgen", "incidents", "upkeep",
	"simulator", "upgrade", "upgrade-live", "serving", "install",
}

// jobs is the soak. A job takes at most eight minutes. If one outgrows its time, split it or reduce its sizes.
var jobs = []job{
	{name: "simulator", minutes: 5, contents: "the training protocol with 20,000 fresh schedules", tests: map[string]string{
		"test/sim": "TestSoak",
	}},
	{name: "protocol-mutants", minutes: 4, contents: "planted and past bugs of the training protocol, and needless partition moves", tests: map[string]string{
		"test/mutation": "TestProtocolMutantsAreCaught TestRegressionMutantsAreCaught TestRestlessPartitions",
	}},
	{name: "mutants", minutes: 4, contents: "planted bugs in the queue, the step cache, rollouts and failure detection", tests: map[string]string{
		"test/mutation": "TestMutantsAreCaught",
	}},
	{name: "access-mutants", minutes: 5, contents: "planted bugs in permissions and teams", tests: map[string]string{
		"test/mutation": "TestAccessMutantsAreCaught",
	}},
	{name: "library-mutants", minutes: 3, contents: "planted bugs in the libraries that compute results", tests: map[string]string{
		"test/mutation": "TestLibraryMutantsAreCaught",
	}},
	{
		name: "fuzz", minutes: 6, contents: "every fuzz function, for a few seconds each", exclusive: true,
		setup:   "go run ./test/internal/fuzzer -for 0 ./...",
		command: "go run ./test/internal/fuzzer -for 4m30s ./...",
	},
	{name: "race-control", minutes: 6, contents: "the race detector on the coordinator and its clients", race: "./coordinator/... ./client/... ./workflow/..."},
	{
		name: "race-nodes", minutes: 3, contents: "the race detector on agents, parameter servers and serving",
		race: "./agent/... ./checkpoint/... ./model/... ./paramserver/... ./sdk/... ./serve/... ./slurm/... ./training/...",
	},
	{name: "race-workers", minutes: 6, contents: "the race detector on workers and operators", race: "./worker/..."},
	{name: "race-libraries", minutes: 6, contents: "the race detector on data loading and the internal packages", race: "./dataloader/... ./internal/..."},
	{name: "properties", minutes: 4, contents: "property tests with many seeds", tests: map[string]string{
		"coordinator/internal/gc": "TestMemoryDoesNotGrowWithTheStore",
		"state/schedule/replay": `TestAllJobsFinishWithoutOvercommit TestBackfillNeverMovesAReservedStart TestLargeJobDoesNotStarve
			TestLaterWorkDoesNotDelayTheHead TestLimitsAreEnforced TestQuotasAreGuaranteed TestReplayIsDeterministic TestSharesFollowWeights`,
		"state":    "TestEveryIntervalHasOneRunOrOneAlert",
		"training": "TestArrangeConvergesUnderRandomChanges",
		"worker":   "TestChainedJobsEqualOneJob TestWarmStartBeginsAsItsParent",
	}},
	{name: "statistics", minutes: 6, contents: "error rates of rollout verdicts, also on heavy-tailed rewards, and autoscaling", tests: map[string]string{
		"serve/traffic": `TestCanaries TestFalsePositiveRateIsBounded TestOnePointImprovementIsDetected TestReplicasFollowTheLoad
			TestSampleRatioMismatchIsDetected TestScalerDoesNotFlap TestHalvedConversionIsRolledBack TestRevenueOfEqualVersionsGetsNoWinner
			TestVersionWithLargeOrdersDoesNotLose`,
	}},
	{name: "cluster", minutes: 2, contents: "in-process clusters with many faults", tests: map[string]string{
		"test/cluster": `TestPreemptionKeepsDigestAndRepeatsNoStep TestRandomPreemptionsAndKillsDoNotChangeDigest TestSchedulesFireExactlyOnce
			TestStalledAgentOrLeaderLosesNoTasks TestTrainingSurvivesAKillAtAnyMoment TestTrainingSurvivesManyFaults`,
	}},
	{name: "cluster-models", minutes: 5, contents: "trees with kills, and planted records, in in-process clusters", tests: map[string]string{
		"test/cluster": "TestLargeTreesSurviveKills TestTreesSurviveKills TestOnlyPlantedRecordsCauseSpikes TestPlantedRecordRanksFirst",
	}},
	{name: "generated", minutes: 2, contents: "every pair of training settings in virtual time, with a fresh seed", tests: map[string]string{
		"test/cluster": "TestGeneratedJobs TestGeneratedJobsHosted",
	}},
	{name: "generated-histories", minutes: 8, contents: "20 fresh histories of a nightly loop beside an undisturbed chain", tests: map[string]string{
		"test/cluster": "TestGeneratedHistories TestCorrectedDayIsReplayed",
		"test/e2e":     "TestPythonChainOfAModuleIsReplayed",
	}},
	{name: "generated-hosts", minutes: 3, contents: "generated jobs on three hosts, and with a plugin", tests: map[string]string{
		"test/e2e":   "TestGeneratedPlugins",
		"test/hosts": "TestGeneratedJobsOnThreeHosts",
	}},
	{name: "generated-modules", minutes: 5, contents: "generated jobs with a PyTorch module", tests: e2e("TestPythonGeneratedModules")},
	{
		name: "generated-tables", minutes: 3, contents: "60 generated modules with embeddings, beside plain PyTorch; the DLRM example",
		tests: e2e("TestPythonGeneratedTablesMatchPyTorch TestPythonDLRMExampleBeatsALinearModel"),
	},
	{name: "generated-loops", minutes: 6, contents: "generated jobs with a custom loop", tests: e2e("TestPythonGeneratedLoops")},
	{name: "generated-sweeps", minutes: 7, contents: "generated sweeps, beside an evaluation of each saved model", tests: e2e("TestPythonGeneratedSweeps")},
	{name: "generated-workflows", minutes: 3, contents: "6,000 generated workflows with loops, beside a model of the rules", tests: map[string]string{
		"workflow": "TestGeneratedLoops TestGeneratedLoopsInPython",
	}},
	{name: "generated-runs", minutes: 6, contents: "500 of those workflows on a cluster", tests: e2e("TestGeneratedLoopsOnACluster")},
	generatedScripts("scriptgen", "", "up to 300 generated scripts, whose files must equal those of an undisturbed run"),
	generatedScripts("scriptgen-oldest", "frameworks-oldest", "generated scripts on the oldest PyTorch and frameworks"),
	generatedScripts("scriptgen-newest", "frameworks-newest", "generated scripts on the newest PyTorch and frameworks"),
	runningPython(job{name: "script-loaders", minutes: 2, contents: "restarts of scripts with each kind of data loader"},
		"-m restarts python/tests/integrations/loaders.py"),
	runningPython(job{name: "script-frameworks", minutes: 5, contents: "fixed scripts and forks of each framework, and the rules of the saver"},
		"-m pytest -q -m long -k 'not weirs_code and not quantized'"),
	runningPython(job{name: "script-hooks", minutes: 7, contents: "an error in each of Weir's hooks, in a plain loop and in each framework"},
		"-m pytest -q -m long -k weirs_code"),
	runningPython(job{name: "script-quantized", minutes: 3, contents: "scripts with float8, 8-bit and paged optimizers, and QLoRA"},
		"-m pytest -q -m long -k quantized"),
	{name: "script-trainer", minutes: 4, contents: "unchanged Trainer and TRL scripts through three kills", tests: hosts(
		"TestPythonTrainerScriptSurvivesKills TestPythonSFTScriptSurvivesKills")},
	{name: "script-lightning", minutes: 4, contents: "an unchanged Lightning script through three kills, and a spot machine's notice", tests: hosts(
		"TestPythonLightningScriptSurvivesKills TestPythonScriptSavesOnANotice")},
	{name: "script-loops", minutes: 4, contents: "three plain loops through three kills", tests: hosts("TestPythonPlainLoopsSurviveKills")},
	{name: "script-16-bit", minutes: 2, contents: "two loops that compute with 16 bits, through three kills", tests: hosts(
		"TestPythonMixedPrecisionLoopsSurviveKills")},
	{name: "script-restarts", minutes: 4, contents: "twenty correct restarts without an alarm", tests: hosts("TestPythonCorrectRestartsRaiseNoAlarm")},
	{name: "script-verdicts", minutes: 5, contents: "mistakes in resume code, lost state, and forks of a script", tests: hosts(
		"TestPythonMistakesInResumeCodeAreNamed TestPythonScriptWithLostStateStartsOver TestPythonScriptForksAtAnyStep")},
	{name: "script-fixes", minutes: 6, contents: "forks with new code, after a bug in plain loops, Trainer and Lightning", tests: e2e(`
		TestPythonForkFixesAPlainLoop TestPythonForkFixesAGang TestPythonForkFixesATrainer TestPythonForkFixesLightning
		TestPythonForkReportsWhatNewCodeChanges TestPythonForkKeepsTheOutputsOfEarlierSteps`)},
	{name: "script-gangs", minutes: 6, contents: "a hung rank, spawned ranks, and a gang on agents of two releases", tests: hosts(
		"TestPythonScriptKeepsItsOwnTimeout TestPythonSpawnedRanksResumeByTheirOwnCode TestPythonScriptSpansReleases")},
	{name: "script-best", minutes: 4, contents: "the best checkpoint of Trainer and Lightning on two hosts", tests: hosts(
		"TestPythonTrainerRanksLoadTheBestCheckpoint TestPythonLightningRanksLoadTheBestCheckpoint")},
	{name: "script-results", minutes: 3, contents: "the fetched weights and recorded parameters of each framework, and run commands", tests: e2e(`
		TestPythonFetchedWeightsMatchEachFramework TestPythonRunActionsWorkOrNameTheAlternative TestPythonScriptsRecordTheirHyperparameters`)},
	{name: "script-models", minutes: 6, contents: "a Trainer sweep that is served beside FastAPI, and frameworks that log to MLflow", tests: e2e(
		"TestPythonTrainerSweepServesItsBestTrial TestPythonFrameworksLogAfterTraining")},
	{name: "saved-classifiers", minutes: 6, contents: "generated text and image classifiers beside their pipelines", tests: e2e(
		"TestPythonGeneratedSavedClassifiers")},
	{name: "saved-encoders", minutes: 6, contents: "generated text encoders beside Transformers and Sentence Transformers", tests: e2e(
		"TestPythonGeneratedSavedEncoders")},
	{name: "saved-checkpoints", minutes: 3, contents: "generated Lightning checkpoints beside load_from_checkpoint", tests: e2e(
		"TestPythonGeneratedSavedCheckpoints")},
	{name: "script-audit", minutes: 1, contents: "the time and memory of an audit beside a large model", exclusive: true, tests: hosts("TestPythonAuditSpeed")},
	{name: "script-uploads", minutes: 6, contents: "kills of ranks and agents during uploads, and the restart of 256 ranks", tests: map[string]string{
		"agent/internal/shareddir": "TestRestartOf256RanksReadsTheCheckpointOnce",
		"test/hosts":               "TestPythonScriptSurvivesKillsDuringUploads",
	}},
	{name: "script-slurm", minutes: 6, contents: "a script on Slurm through preemptions and a kill", tests: e2e("TestPythonScriptRunsOnSlurm")},
	{name: "script-stops", minutes: 3, contents: "saves at a drain and at the stop of 'weir dev', and their benchmark", tests: e2e(
		"TestPythonScriptSavesWhenItIsStopped TestPythonScriptBenchmarkMeasuresBothSides")},
	{name: "debugger", minutes: 3, contents: "the debugger at a step of modules, loops and scripts", tests: e2e(`TestPythonDebuggerStopsInAModule
		TestPythonDebuggerStopsInACustomLoop TestPythonDebuggerFindsTheBadRide TestPythonDebuggerStopsInAScript TestPythonDebuggerStopsInATrainer`)},
	onCPUBuild(job{
		name: "cuda", minutes: 3, contents: "loops, pipelines, forks, predictions and resumed scripts on the stand-in for CUDA",
		tests: e2e("TestPythonCUDALoop TestPythonCUDAPipeline TestPythonCUDAPredictions TestPythonCUDAScriptsResume"),
	}),
	onCPUBuild(job{
		name: "cuda-generated", minutes: 5, contents: "generated jobs with a module or a loop on the stand-in for CUDA",
		tests: e2e("TestPythonCUDAGeneratedModules TestPythonCUDAGeneratedLoops"),
	}),
	{name: "hang-mutants", minutes: 3, contents: "planted hangs, which the generated jobs must find", tests: map[string]string{
		"test/cluster":  "TestGeneratedJobsWithMoreWaits",
		"test/mutation": "TestHangMutantsAreCaught",
	}},
	{name: "damage-store", minutes: 5, contents: "each kind of object, with a flipped bit, truncated and deleted", tests: e2e("TestPythonEveryKindOfObjectIsDamaged")},
	{name: "damage-files", minutes: 5, contents: "the same for each kind of local file", tests: e2e("TestPythonEveryKindOfFileIsDamaged")},
	{name: "large-tables", minutes: 3, contents: "a dataset with more than 2³² ids, and damage to a large cached table", tests: map[string]string{
		"dataloader":       "TestMoreIDsThanFit32Bits",
		"dataloader/cache": "TestCorruptLargeTableIsRebuilt",
	}},
	{name: "generated-days", minutes: 6, contents: "warm starts of a large table with kills, resizes, forks, damage and removals", tests: e2e(
		"TestGeneratedDays")},
	{name: "store-busy", minutes: 3, contents: "checks of a store during training and garbage collection", tests: e2e("TestBusyStoreRaisesNoAlarm")},
	{name: "long-lived", minutes: 5, contents: "leaks in one cluster over many rounds", exclusive: true, tests: e2e("TestLongLivedClusterStaysLevel")},
	{name: "long-lived-python", minutes: 8, contents: "the same with a script and a Python model", exclusive: true, tests: e2e(
		"TestPythonLongLivedClusterStaysLevel")},
	{name: "memory", minutes: 5, contents: "memory with many runs, loop items and embedding rows", tests: map[string]string{
		"cmd/weir/internal/bench": "TestManyRunsDoNotGrowCoordinatorState",
		"test/e2e":                "TestLargeLoopNeedsLittleMemory",
		"test/large":              "TestTableLargerThanMemory",
	}},
	{
		name: "drill", minutes: 2, contents: "random process and network faults with a fresh seed, also in a model-parallel job",
		command: "bin/weir drill run examples/drills/soak.yaml --local --time 30s --shrink 0 --seed $(date +%s) && " +
			"bin/weir drill run examples/drills/shards.yaml --local --shrink 0 --seed $(date +%s)",
	},
	{name: "fault-points", minutes: 6, contents: "a kill at every fault point", tests: e2e("TestDrillEveryPoint")},
	{name: "kills", minutes: 4, contents: "kills of every role during training, also in the asynchronous modes, and faulty nodes", tests: e2e(`
		TestClusterSurvivesKillOfAnyRole TestDrillAsyncModes TestRunsAvoidFaultyNodes`)},
	onCPUBuild(job{
		name: "gpu-failures", minutes: 5, contents: "hardware errors of stand-in GPUs in each kind of job",
		tests: e2e("TestPythonJobsSurviveFailedGPUs"),
	}),
	onCPUBuild(job{
		name: "gpu-check", minutes: 6, contents: "the check of a GPU node, on the stand-in",
		tests: e2e("TestPythonGPUCheckFindsANondeterministicKernel"),
	}),
	{name: "pauses", minutes: 4, contents: "paused processes, and training on an overloaded machine", tests: e2e(`
		TestPauses TestSuspendedProcessDoesNotStallTraining TestOverloadDoesNotStopTraining`)},
	{name: "coordinators", minutes: 3, contents: "leader kills, full disks, 500 clients and usage records", exclusive: true, tests: e2e(`
		TestWriteLatencyAfterLeaderCrash TestFullDisksLoseNoAcceptedRuns TestThunderingHerd TestUsageMatchesTheKernelAndSurvivesTheLeader`)},
	{
		name: "incidents", minutes: 8, contents: "20 fresh sequences of rollbacks, full disks, wrong clocks, moves and restores, with the printed remedies",
		setupTest: "TestIncidentProgramsBuild", tests: e2e("TestIncidentProgramsBuild TestGeneratedIncidents"),
		exclusive: true, // Its clusters are idle at first, and then need the whole machine.
	},
	{
		name: "upkeep", minutes: 4, contents: "20 fresh sequences of the manual's procedures, while a model is served",
		setupTest: "TestIncidentProgramsBuild", tests: e2e("TestIncidentProgramsBuild TestGeneratedUpkeep"),
		exclusive: true, // Its clusters are idle at first, and then need the whole machine.
	},
	{name: "replicas", minutes: 7, contents: "the comparison of replicas with 100,000 runs and deployments", tests: e2e("TestComparisonOfLargeStates")},
	{name: "upgrade", minutes: 4, contents: "a rolling upgrade from the last release, and its agents", setupTest: "TestReleasesBuild", tests: e2e(`
		TestReleasesBuild TestRollingUpgrade TestActiveStateWithEarlierAgents TestTrainingContinuesDuringUpgrade TestScheduleKeepsItsFilesAfterAnUpgrade`)},
	{
		name: "upgrade-stopped", minutes: 6, contents: "an upgrade with a stop during training, from every earlier release",
		setupTest: "TestReleasesBuild", tests: e2e("TestReleasesBuild TestUpgradeWithAStop"),
	},
	{
		name: "upgrade-live", minutes: 5, contents: "a large table and a script during an upgrade from the last release, and jobs that span two releases",
		setupTest: "TestReleasesBuild", tests: e2e(`TestReleasesBuild TestLargeTableContinuesDuringUpgrade TestPythonScriptContinuesDuringUpgrade
			TestTrainingSpansReleases TestChainContinuesDuringUpgrade`),
	},
	{
		name: "systemd-upgrade", minutes: 5, contents: "the deb on an emulated machine: an upgrade from the last release, and restarts",
		setupTest: "TestGuestBuilds", tests: map[string]string{"test/systemd": "TestGuestBuilds TestUpgradeAndRestarts"},
	},
	{
		name: "systemd-power", minutes: 5, contents: "the deb on an emulated machine: restarts, a power cut and a purge",
		setupTest: "TestGuestBuilds", tests: map[string]string{"test/systemd": "TestGuestBuilds TestPowerCutAndPurge"},
	},
	{
		name: "systemd-limits", minutes: 5, contents: "the rpm and the limits of cgroup v2 on an emulated machine",
		setupTest: "TestGuestBuilds", tests: map[string]string{"test/systemd": "TestGuestBuilds TestLimitsAndTheRPM"},
	},
	{name: "kubernetes-restart", minutes: 5, contents: "a rolling restart with slow models, and a restore", tests: kubernetes("TestRestartAndRestore")},
	{
		name: "kubernetes-upgrade", minutes: 4, contents: "an upgrade from the last release's manifests, and then to Helm",
		setupTest: "TestReleasesForKubernetesBuild",
		tests:     map[string]string{"test/e2e": "TestReleasesForKubernetesBuild", "test/kubernetes": "TestUpgradeFromManifests"},
	},
	{
		name: "kubernetes-chart-upgrade", minutes: 4, contents: "an upgrade from the last release's chart under requests",
		setupTest: "TestReleasesForKubernetesBuild",
		tests:     map[string]string{"test/e2e": "TestReleasesForKubernetesBuild", "test/kubernetes": "TestUpgradeFromChart"},
	},
	{name: "kubernetes-storage", minutes: 7, contents: "buckets, large files and a shared volume in pods", tests: kubernetes(`TestProxyReachesBuckets
		TestStoreOnASharedVolume`)},
	onCPUBuild(job{
		name: "kubernetes-drain", minutes: 6, contents: "a script on two nodes, a drain and a fork",
		tests: kubernetes("TestPythonScriptSurvivesADrain"),
	}),
	onCPUBuild(job{
		name: "kubernetes-lost-rank", minutes: 7, contents: "a script whose node is cut off",
		tests: kubernetes("TestPythonScriptSurvivesALostNode"),
	}),
	{name: "kubernetes-lost-node", minutes: 5, contents: "training and serving without a node", tests: kubernetes("TestTrainingAndServingSurviveALostNode")},
	{name: "kubernetes-kubelet", minutes: 4, contents: "healthy ranks on unreachable nodes", tests: kubernetes("TestHealthyRanksOutlastUnreachableNodes")},
	onCPUBuild(job{
		name: "kubernetes-eviction", minutes: 3, contents: "a save that exceeds a pod's storage",
		tests: kubernetes("TestPythonSaveLargerThanThePodsStorageIsSkipped"),
	}),
	onCPUBuild(job{
		name: "kubernetes-torch", minutes: 5, contents: "a module and DDP with deleted pods",
		tests: kubernetes("TestPythonJobsSurviveDeletedPods"),
	}),
	{name: "network", minutes: 6, contents: "several machines, slow and failed links, and a faulty S3 bucket", tests: map[string]string{
		"test/e2e":   "TestBucketToleratesRequestFaults TestTrainingOnFlakyBucket TestTableInABucketCostsFewRequests TestBucketOutageKillsNoWorker",
		"test/hosts": "TestOneWayLinkFailures TestSixEmptyMachinesTrainAndServe TestNetworkBenchmark",
	}},
	{name: "bucket-writes", minutes: 2, contents: "tables written to S3 by killed, stale and unauthorized steps", tests: map[string]string{
		"test/e2e": "TestKilledStepWritesAWholeTableOrNone TestStaleWriterCannotReplaceALaterTable TestWritingToABucketNeedsItsOwnGrant " +
			"TestPythonReadsPredictionsFromABucket",
	}},
	{
		name: "clouds", minutes: 5, contents: "the package weir-clouds on emulators of the three clouds", tags: "clouds",
		setupTest: "TestCloudsBuildIsPackaged", tests: map[string]string{
			"internal/blob/bucket": `TestErrorClassesOfOtherClouds TestOtherCloudsKeepSecretsAndLookupFailures TestOtherMetadataIsOptIn
				TestGoogleKeyIsExchangedOnce TestURLsCannotSelectAServer TestEncodedObjectsAreReadAsStored TestAzureRepeatsADiscardedUpload
				TestOtherCloudsNameTheCause TestOtherCloudsSendHealthPings TestAzureEndpointsOfTheEnvironment`,
			"test/e2e": "TestCloudsBuildIsPackaged TestEveryCloudConforms TestEveryCloudLosesNothing",
		},
	},
	{name: "slow-links", minutes: 5, contents: "large models on slow links, and a wrong MTU", tests: map[string]string{
		"test/hosts": "TestSlowLinksAreNotFailedLinks TestJobLeavesHostWithWrongMTU",
	}},
	{
		name: "large-jobs", minutes: 5, contents: "16 workers with kills, 9 with a failed link, and the memory of a server with 32",
		exclusive: true, // It is idle at times, but its workers then need the whole machine.
		tests:     hosts("TestDrillOfLargeJob TestLargeJobRoutesAroundAFailedLink TestServerMemoryDoesNotGrowWithWorkers"),
	},
	{name: "spot", minutes: 7, contents: "lost worker hosts", tests: hosts("TestTrainingOnSpotMachines")},
	{name: "link-balance", minutes: 1, contents: "link traffic after kills and scaling", tests: hosts("TestLinksStayEvenThroughKillsAndScaling")},
	{name: "profiles", minutes: 5, contents: "planted bottlenecks and stragglers, and the effect of the advice", exclusive: true, tests: hosts(
		"TestProfileNamesEachBottleneck TestPythonProfileNamesSlowData TestStragglersAreRelieved TestAdviceHelps")},
	{name: "sharing", minutes: 2, contents: "training that yields to other work", tests: e2e("TestTrainingYieldsToOtherWork")},
	{name: "queue-speed", minutes: 4, contents: "job throughput beside Slurm", exclusive: true, tests: e2e("TestSpeedOfJobs")},
	{name: "serving", minutes: 2, contents: "kills and rollouts under load, and the Triton client", tests: e2e(`TestSwapsUnderLoad TestTritonClient
		TestNoRequestFailsWhenProcessesAreKilled TestGatewayRecoversFromKills TestChallengerReplacesLightGBMModel`)},
	{name: "prometheus", minutes: 2, contents: "real Prometheus with the shipped rules and dashboard, and missing gateways", tests: e2e(`
		TestPrometheusEvaluatesTheShippedRulesAndDashboard TestMissingGatewayIsReported`)},
	{name: "pipelines", minutes: 2, contents: "backfills and notifications with leader kills", tests: e2e(`TestBackfillSurvivesLeaderKills
		TestNotificationsArriveDespiteReceiversAndLeaderKills`)},
	{name: "online-learning", minutes: 3, contents: "the recommender example, and a counted closed loop, with kills", tests: e2e(`
		TestRecommenderLearnsOnlineDespiteKills TestClosedLoopAccountsForEveryRecord`)},
	{
		name: "cpu-levels", minutes: 1, contents: "the same digest from a build for GOAMD64=v3; needs AVX-512",
		setup: "GOAMD64=v3 go build -o /dev/null ./cmd/weir", tests: e2e("TestCPUDoesNotChangeResult"),
	},
	{name: "torch-loops", minutes: 5, contents: "every pattern of PyTorch loop, a module and DDP, with faults", tests: map[string]string{
		"test/e2e": "TestPythonDrillOfTheDDPExample TestPythonModuleTrainsDeterministically",
		"worker":   "TestPythonLoopPatterns",
	}},
	{name: "torch-modules", minutes: 4, contents: "hidden state in each kind of module, stages that keep values, and forks", tests: map[string]string{
		"inference/program": "TestPythonHiddenStateIsReproducedOrRefused TestPythonShardsAcceptStagesThatOnlyKeepValues",
		"test/e2e":          "TestPythonForksMatchPyTorch",
	}},
	{name: "torch-examples", minutes: 3, contents: "the examples with PyTorch, and the benchmarks beside it at a small size", tests: e2e(`
		TestPythonStagedExampleEndsInAHuggingFaceDirectory TestPythonLanguageModelExampleEndsInAHuggingFaceDirectory
		TestPythonChatExampleMatchesTransformers TestPythonRewindExampleRecoversFromItsRecord TestPythonTransformerReadsSessions
		TestPythonBenchmarkTrainsTheSameModelAsItsPeer TestPythonTransformerBenchmarkAgreesWithDDP
		TestPythonBenchmarkOfModulesAgreesWithItsPeer`)},
	{name: "portable", minutes: 4, contents: "the tutorials and a module with the code for macOS, and without /proc", tests: map[string]string{
		"test/e2e":      "TestPythonTutorialsOnPortablePaths",
		"test/portable": "TestPythonModuleOnPortablePaths",
	}},
	{name: "torch-gangs", minutes: 6, contents: "Accelerate, FSDP, Lightning and Transformers with kills", tests: e2e(`
		TestPythonFrameworksEndWithTheSameWeightsAfterKills`)},
	{name: "fine-tuning", minutes: 7, contents: "pretrained models, which it downloads", tests: e2e(`TestPythonExamplesFineTune
		TestPythonLargeModelsNeedNoResources TestPythonLargeModelOutlastsPauses`)},
	{name: "shared-base", minutes: 4, contents: "the memory of four replicas with a base of 2 GiB", tests: e2e("TestPythonReplicasShareTheirBase")},
	{name: "chat", minutes: 3, contents: "the guide to language models beside plain Transformers", tests: e2e("TestPythonChatGuideMatchesTransformers")},
	{name: "torch-stages", minutes: 7, contents: "a pipeline of 101 million parameters, with kills", tests: e2e("TestPythonLargeStagedModule")},
	{name: "stages-speed", minutes: 4, contents: "two shards beside torch.distributed.pipelining", exclusive: true, tests: e2e("TestPythonStagedModuleSpeed")},
	{name: "stages-causal", minutes: 4, contents: "a tied Llama and its LoRA beside plain Transformers; forks and records of shards", tests: e2e(
		"TestPythonTiedLanguageModelHasOneDigest TestPythonStagedLoRAStoresOnlyAdapters TestPythonStagedModuleValidatesForksAndNamesRecords")},
	{name: "stages-hosts", minutes: 4, contents: "SmolLM2 in small workers on two hosts, with validation and kills", tests: hosts(
		"TestPythonPretrainedPipelineSurvivesKills")},
	{name: "python-tools", minutes: 4, contents: "MLflow, environments and fitted models", tests: e2e(`TestPythonMLflowFullAPI
		TestPythonMLflowAgreesWithItsSQLStore TestPythonModelsKeepTheirEnvironments TestPythonConflictingNumPyVersions
		TestPythonFittedModelsAgreeWithTheirLibraries TestPythonPipelinesPredictAsInScikitLearn TestPythonPipelineIsServed
		TestPythonWeightedTrainingMatchesPyTorch`)},
	{
		name: "install", minutes: 7, contents: "the README from the archive, the wheel, and pip and go install from git",
		setupTest: "TestPythonInstallationsHaveTheReleaseVersion",
		tests:     e2e("TestPythonInstallationsHaveTheReleaseVersion TestPythonInstallationsRunTheReadme"),
	},
	{
		name: "python-oldest", minutes: 1, contents: "the tutorials on the oldest Python, PyTorch, NumPy and pandas",
		pythonVersions: "oldest", tests: e2e("TestPythonTutorialsOnOtherVersions"),
	},
	{
		name: "python-torch-2.8", minutes: 2, contents: "the tutorials on the last PyTorch with the earlier layout of its ONNX exporter",
		pythonVersions: "torch-2.8", tests: e2e("TestPythonTutorialsOnOtherVersions"),
	},
	{
		name: "python-newest", minutes: 2, contents: "the tutorials on the newest Python, PyTorch, NumPy and pandas",
		pythonVersions: "newest", tests: e2e("TestPythonTutorialsOnOtherVersions"),
	},
	// With CI=true, a target fails if its tool is missing, so these jobs cannot pass without running.
	{
		name: "python-oldest-unit", minutes: 2, contents: "the unit tests of the Python package on its oldest versions",
		setup:   `test/python/install-oldest "$PWD/.tools/oldest-python" && ` + compile + "./python",
		command: "make test-python-oldest CI=true",
	},
	{
		name: "arm64", minutes: 1, contents: "the kernels and a training digest for arm64, under emulation",
		setup: "GOOS=linux GOARCH=arm64 " + compile + "./internal/kernel ./model", command: "make test-arm64 CI=true",
	},
	{
		name: "slurm", minutes: 3, contents: "the same batch scripts on Weir and on Slurm",
		setup: "make build-test && " + compile + "./test/e2e", command: "make test-slurm CI=true",
	},
	{
		name: "packages", minutes: 2, contents: "the lean packages for linux/amd64, and the tests of their builder",
		setup:   "make build .tools/python/bin/pyproject-build && (cd tools/package && " + compile + ".)",
		command: "make package CI=true PLATFORMS=linux/amd64 BUILDS=lean",
	},
	{name: "recipes", minutes: 4, contents: "the examples for PostgreSQL, Iceberg and an encrypted bucket", tests: e2e(`TestPythonPostgresRecipe
		TestPythonIcebergRecipe TestEncryptedBucketRecipe`)},
	{name: "parquet-writers", minutes: 4, contents: "2,000 generated Parquet files of PyArrow, DuckDB and Polars", tests: map[string]string{
		"dataloader": "TestPythonParquetWriters",
	}},
	{name: "differential", minutes: 4, contents: "tables, formulas, imported models and searches against other libraries", tests: map[string]string{
		"dataloader/source":        "TestPythonToolsReadTheSameTables",
		"inference/imported":       "TestPythonExportsMatchONNXRuntime TestPythonTreesMatchTheirLibraries",
		"worker/internal/operator": "TestPythonFormulasMatchDuckDB",
		"workflow/internal/search": "TestPythonSearchMatchesOptuna",
	}},
}
