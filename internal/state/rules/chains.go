package rules

// Chains is the rule of format 12 for chains of warm starts: a run moves a name only forward, runs that continue a name
// take turns, a rollback rejects its version, and a worker can revise its training job. It added everything in
// chain.proto, the entry TurnStart, and the fields that refer to them. A sweep also ranks folds by their mean; see Child.candidate.
// A job with planned faults can be hosted. A new node that cannot isolate teams is closed to user code, and removing a user
// can revoke join tokens.
const Chains Rule = 12
