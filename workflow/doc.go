// Package workflow compiles a spec into steps and computes the state transitions of a run.
//
// Start with Compile, which validates a spec completely before anything runs and reports each problem with its
// position. The compiled steps are stored with the run. From then on, only Advance, Apply and the functions in
// transition.go and retry.go change the state of a step or run. ResultKey computes the key of the step cache.
//
// The built-in operators and their settings are defined in internal/operator, and are exposed here through aliases.
// Other packages tell operators apart by TraitsOf, never by name.
//
// The package is pure: it reads no file, clock or environment variable, so equal arguments give equal results on every
// coordinator. Its functions may be called concurrently, but not on the same run if one of them modifies it.
package workflow
