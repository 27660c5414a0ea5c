package program

// Guest returns a Shard for a process that computes all shards in turn, and must keep nothing of the one before. borrowed
// has the values of each loan, in place of ShareTies.
func Guest(borrowed [][]float32) Shard { return Shard{borrowed: borrowed, isGuest: true} }

// IsGuest reports whether the shard is a result of Guest.
func (s *Shard) IsGuest() bool { return s.isGuest }
