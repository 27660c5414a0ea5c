package edition

// LearnedRecords is a rule of edition 9. An export stores which records its model has learned, and a warm start checks its
// data against them: it skips records that were only moved to other files, and replays the jobs of a corrected partition.
// Earlier editions recognize a file only by its digest.
const LearnedRecords Edition = 9
