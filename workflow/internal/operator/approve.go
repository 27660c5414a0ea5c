package operator

var _ = register(Operator{
	Name:   "approve",
	Traits: Traits{Approves: true, SideEffects: true},
	Doc: "Wait until a user approves or rejects. The step holds no resources while it waits. A rejection fails the step, and so does its 'timeout'. " +
		"List the step in the 'after' of the steps that require the approval. See docs/guides/approvals.md.",
	Summary: []string{"approved by {user}"},
	Settings: ObjectOf(
		Setting{Name: "message", Type: Type{Kind: Text}, Doc: "Plain text for the approver, such as 'Deploy with accuracy ${steps.evaluate.accuracy}?'. It is truncated to 2,000 bytes."},
		Setting{Name: "role", Default: "operator", Early: true, Type: OneOf("submitter", "operator", "admin"), Doc: "Minimum role that a user needs in the run's team to approve or reject."},
		Setting{Name: "self_approval", Default: true, Early: true, Type: Type{Kind: Boolean}, Doc: "Whether the user who submitted the run, or who owns its schedule, may approve it."},
	),
	Outputs: []Output{
		{Name: "user", Kind: Text, Doc: "User who approved."},
		{Name: "time", Kind: Text, Doc: "Time of the approval, in RFC 3339 format and UTC."},
		{Name: "comment", Kind: Text, Doc: "Comment of the approver; may be empty."},
	},
})
