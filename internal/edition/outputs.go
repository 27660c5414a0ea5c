package edition

// KeptOutputs is a rule of edition 9. An output keeps the files of all ranks by default, and an output value that names a
// file in the work directory stores that file. Earlier editions delete such files, with a warning. They also drop an
// output of a custom loop if its job has one of the same name.
const KeptOutputs Edition = 9

// RefusedOmissions is a rule of edition 9. A command fails if it has searched for data files that Git ignores, and has found none.
// In earlier editions, it succeeds without them.
const RefusedOmissions Edition = 9
