package warmstart

import "github.com/weir-ml/weir/dataloader"

// KnownRecords returns a function that reports how many leading records of a file the base model was trained on. The
// result may exceed the file's length.
func (w *Model) KnownRecords() func(dataloader.File) int {
	seen := decodeHistory(w.base.History.Data, nil)
	return func(f dataloader.File) int { return seen[digestOf(f)] }
}

// DataAfter returns model.History.Data for a streaming job that has trained on the files with the given digests.
func (w *Model) DataAfter(digests []string) []string {
	seen := decodeHistory(w.base.History.Data, nil)
	for _, digest := range digests {
		seen[digestOf(dataloader.File{SHA256: digest})] = wholeFile
	}
	return seen.encode()
}
