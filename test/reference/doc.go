// Package reference compares whole models with PyTorch: the same parameters and records must give the same loss and
// gradient.
//
// PyTorch's results are recorded in testdata, so the comparison needs no Python. With WEIR_SOAK=1 the test also runs
// PyTorch, which takes 6 GB in the user's cache directory, and -rewrite then updates testdata.
package reference
