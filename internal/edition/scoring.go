package edition

// SharedScoring is the rule of edition 9 that lets several workers score the records of a step. Large inputs are then read in
// segments, each of which starts a new batch.
const SharedScoring Edition = 9
