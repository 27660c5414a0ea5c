package wording

// entry maps a stored phrase to the phrase that is displayed instead.
//
// In both, %d stands for a number, %s for a word, %q for a quoted string and %v for any text; displayed receives the
// values in order. In stored, a leading ^ or trailing $ anchors the phrase in the message, and | marks a place where
// the source joins two string literals.
type entry struct{ stored, displayed string }

// table rewords the phrases of plain text that have no Code. It is applied from top to bottom.
var table = []entry{
	// The prefix of state.ErrInvalid refers to the entry of the Raft log, which users never see.
	{"invalid entry|: ", ""},

	// Steps and attempts.
	{"it needs step %s, which ", "it depends on step %s, which "},
	{"all steps before it were skipped", "all of its dependencies were skipped"},
	{"try %d of %d failed: ", "attempt %d of %d failed: "},
	{"step %s made no %s: it ", "step %s produced no %s: it "},
	{"run %d of step %s made no ", "run %d of step %s produced no "},
	{"nothing was heard of its program any more", "the program that logged this run stopped reporting"},

	// Tasks and nodes.
	{"was given up: its node was silent", "was abandoned: its node stopped responding"},
	{"was given up: the agent of its node was stopped", "was abandoned: its node's agent was stopped"},
	{"goes on elsewhere: its node is drained", "was evicted: its node is being drained"},
	{"goes on from what is saved: the cluster was restored", "restarts from its last checkpoint: the cluster was restored"},
	{"it has lost node ", "it lost node "},
	{"ended without outputs", "exited without writing its outputs"},

	// Training jobs.
	{"it was preempted at version %d", "it was preempted at step %d"},
	{
		"it was preempted, could not commit another checkpoint, and goes back to version %d",
		"it was preempted before it could commit a checkpoint, and resumes from step %d",
	},

	// Loops and searches.
	{"each has no values", "'each' has no values"},
	{"each of step %s has no %q", "step %s has no loop variable %q"},
	{"each takes a list of values or a range such as ", "'each' must be a list of values or a range such as "},
	{"each is not JSON: ", "'each' is not valid JSON: "},
	{"ended after %v: rank %d of %d", "stopped early after %v of training: rank %d of %d"},
	{"no run has a number as its ", "no run has a numeric value for "},
	{" runs did not succeed, the first: ", " runs did not succeed; first failure: "},
	{"%d combinations or more; each may have %d", "at least %d combinations; the limit for a loop is %d"},
	{" values; each may have %d", " values; the limit for a loop is %d"},
	{" ends before it begins", " is not an ascending range"},
	{" ends where it begins, or before", " is not an ascending interval"},
	{
		" has no end of values: write search: {draws: 20} beside each to take some at random",
		" is a continuous interval; add 'search: {samples: 20}' to the step to sample from it",
	},
	{": only numbers greater than 0 have a logarithm", ": a logarithmic interval must start above 0"},
	{"there is nothing to draw from", "no values to sample from"},

	// References, conditions and settings. These checks run at submission and again in the state machine.
	{" refers to nothing: ", " is not a valid reference: "},
	{"; write $${ for a plain ${", "; write $${ for a literal ${"},
	{"^more than one value$", "expected a single JSON value, got several"},
	{": |more than one value$", ": expected a single JSON value, got several"},
	{"step %s has no output %q; it has ", "step %s has no output %q; available outputs: "},
	{"the run has no value ", "undefined reference "},
	{"it ends too early", "unexpected end of expression"},
	{"is %v, neither true nor false", "evaluates to %v instead of true or false"},
	{"it has %d bytes; a condition may have %d", "it has %d bytes; the limit is %d"},
	{"a condition names outputs as they are, without ${}: ", "write references without ${}, as in "},
	{"a condition compares values and has no loops or ranges", "loops and ranges are not supported"},
	{", got |nothing", ", got no value"},
	{"a share such as 0.1, or true for all", "a fraction such as 0.1, or true for all requests"},
	{"a range that grows, such as ", "an ascending range, such as "},
	{"0 or a range that ends above it", "0, or a range with a maximum of at least 1"},
	{"a Python file and a class of it, such as net:Net for the class Net of net.py", "MODULE:CLASS, such as net:Net for the class Net in net.py"},
	{
		"a model that Weir has trained, or a file that a command hands on by its setting files",
		"a trained model, or a file that a command lists under 'files'",
	},

	// Deployments and rollouts.
	{"version %d was taken back", "version %d was rolled back"},
	{"another version is deployed to %s meanwhile", "superseded by another version of %s"},
	{"step %s of run %d deploys to %s too", "superseded by step %s of run %d, which also deploys to %s"},
	{" replicas, from %d to %d", " replicas; its range is %d to %d"},
	{" is no exported model", " is not an exported model"},
	{
		"the model has no version, which answers would name: let a step export it first",
		"the model is not registered, so it has no version to serve; add an export step first",
	},
	{
		" is in a test of version %d, which another version would spoil: promote it or take it back first ('weir deployment show %s' says how it goes)",
		" is running an A/B test of version %d, which deploying another version would invalidate; " +
			"promote it or roll it back first ('weir deployment show %s' shows its progress)",
	},
	{
		"a trial is a canary or a test, not both: a canary can judge by feedback, too, with canary.metric",
		"'canary' and 'test' cannot both be set; to judge a canary by feedback, set canary.metric",
	},
	{"canary.steps must have at least one share", "canary.steps must have at least one traffic fraction"},
	{"canary.steps must be shares that grow, from above 0 to at most 1", "canary.steps must be increasing fractions above 0 and at most 1"},
	{"canary.steps: the least share is ", "canary.steps: the minimum fraction is "},
	{"canary.errors must be a share from 0 to below 1", "canary.errors must be at least 0 and less than 1"},
	{"canary.slower must be from 1 to 1000, or 0 for any", "canary.max_latency_ratio must be from 1 to 1000, or 0 to disable the check"},
	{"canary.worse needs canary.metric: the name of a value of the feedback", "canary.max_regression requires canary.metric, the name of a feedback metric"},
	{"canary.worse must not be negative", "canary.max_regression must not be negative"},
	{", since each step counts anew: got ", ", because feedback is counted separately for each stage; got "},
	{".window must be longer than 0", ".window must be positive"},
	{"test.otherwise must be a number", "'test.otherwise' (the metric's value for keys without feedback) must be a number"},
	{
		"isolated, memory, resources and where are not applied, because a rollout uses the current processes",
		"the settings 'isolated', 'memory', 'resources' and 'where' are not applied, because a rollout uses the current processes",
	},
	{"test.metric must name a value of the feedback", "test.metric must name a feedback metric"},
	{"test.promote: equal needs test.margin, the greatest difference that counts as none", "'test.promote: equal' requires test.margin, the largest difference that is treated as a tie"},

	// Names and schedules.
	{
		" numbers: all that are reserved in the blob store are used; retry when the leader can write to the store",
		" numbers are exhausted until the leader can reserve more in the blob store; retry when the store is writable",
	},
	{"it needs the role %s in team %s, and its owner %s has %s", "it requires the role %s in team %s, but its owner %s has the role %s"},
	{"another team has a |data set| that", "another team has a dataset that"},
	{
		"the name %s is taken: another team has a %v that is called so",
		"the name %s is already used by another team's %v; pass --team if you have a role in that team, or else choose another name",
	},
	{"data set| %q", "dataset %q"},
	{"data set| %s@", "dataset %s@"},
	{"data set| %s has no ", "dataset %s has no "},
	{", which is version %d now", " (now version %d)"},
	{"^a person$", "a manual trigger"},
}
