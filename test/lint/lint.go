// Package lint enforces project conventions as tests: allowed imports, pure packages, deterministic floating-point
// code, and design rule ids. There is nothing here to import.
package lint
