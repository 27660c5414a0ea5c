// Package edition versions the rules by which runs interpret data and models.
//
// A run, and the datasets and models that it creates, keep the edition that it was submitted with. New runs get the newest
// that all nodes support. This package has only the rules that the last release lacks, so that its runs give the same
// results, and its nodes can share a cluster with newer ones:
//
//	if schema.Edition.Has(edition.SomeRule) { … }
//
// A release deletes these gates. A rule that stored data depends on moves to package encoding instead.
package edition

// Edition identifies a set of rules. Data that predates editions has the value 0, which means First.
type Edition uint32

const (
	// First is the edition of the first release.
	First Edition = 1
	// Released is the edition of the last release. It is final. Runs of earlier editions continue under its rules, so they
	// are not exact.
	Released Edition = 8
	// Newest is the latest edition that this binary supports. Every new rule belongs to it.
	Newest Edition = 9
)

// Has reports whether e includes a rule. The value of a rule is the edition that introduced it.
func (e Edition) Has(rule Edition) bool { return max(e, First) >= rule }

// Known reports whether this binary supports the edition.
func (e Edition) Known() bool { return e <= Newest }
