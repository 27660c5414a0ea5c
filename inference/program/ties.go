package program

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// A tied tensor is in the flat vector once, with the first stage that has it. Later stages borrow its values, and compute
// their part of its gradient in a separate buffer. The owner adds these parts in the order of the stages, also within
// one shard, so the sum does not depend on the sharding (G13). Between shards, both travel like boundaries.

const (
	// pieceValues bounds a message, and thus the buffer of its receiver.
	pieceValues = 1 << 20
	// Each loan has phasesPerLoan phases, which follow those of all micro-batches. The first reports whether the borrower
	// has a gradient, and the others have the pieces of the tensor.
	firstLoanPhase, phasesPerLoan = 1 << 30, 1 << 12
)

// loanRegions locates a borrowed tensor for the program, and the place for the stage's part of its gradient, if any.
type loanRegions struct {
	Values   plugin.Region `json:"values"`
	Gradient plugin.Region `json:"gradient,omitzero"`
}

func loanPhase(loan int) int { return firstLoanPhase + loan*phasesPerLoan }

// ShareTies sends the tied tensors among the shard's parameters to the shards that borrow them, and receives those that it
// borrows. All shards must call it before they compute with a version. Further calls for that version do nothing.
func (s *Shard) ShareTies(link Link, version uint64, parameters []float32) error {
	if s.borrowed == nil {
		s.borrowed = make([][]float32, len(s.Loans))
	} else if s.sharedVersion != nil && *s.sharedVersion == version {
		return nil
	}
	s.sharedVersion = nil
	for i, loan := range s.Loans {
		var err error
		switch {
		case loan.Owner == loan.Borrower:
		case loan.Owner == s.Index:
			err = postPieces(link, i, loan.In(parameters))
		case loan.Borrower == s.Index:
			if s.borrowed[i] == nil {
				s.borrowed[i] = make([]float32, loan.Size)
			}
			err = s.takePieces(link, loan.Owner, i, s.borrowed[i], func(dst, piece []float32) { copy(dst, piece) })
		}
		if err != nil {
			return err
		}
	}
	s.sharedVersion = &version
	return nil
}

// postPieces sends the values or the gradient of a loan.
func postPieces(link Link, loan int, values []float32) error {
	phase := loanPhase(loan)
	for piece := range slices.Chunk(values, pieceValues) {
		phase++
		if err := link.Post(phase, piece); err != nil {
			return err
		}
	}
	return nil
}

// takePieces receives what another shard has passed to postPieces, and merges each piece into its part of dst.
func (s *Shard) takePieces(link Link, from, loan int, dst []float32, merge func(dst, piece []float32)) (err error) {
	phase := loanPhase(loan)
	for part := range slices.Chunk(dst, pieceValues) {
		phase++
		if s.boundary, err = link.TakeAll(from, phase, s.boundary); err != nil {
			return err
		}
		if len(s.boundary) != len(part) {
			return fmt.Errorf("shard %d sent %d values of a tied tensor instead of %d", from, len(s.boundary), len(part))
		}
		merge(part, s.boundary)
	}
	return nil
}

// placeLoans gives the program the tensors that a shard borrows. p.mu must be held.
func (p *Program) placeLoans(s *Shard, parameters []float32) (regions []loanRegions) {
	s.parts = make([][]float32, len(s.Loans))
	for i, loan := range s.Loans {
		if loan.Borrower == s.Index {
			gradient, buffer := p.allocate(4 * loan.Size)
			s.parts[i] = raw.Floats(buffer)
			regions = append(regions, loanRegions{Values: p.inputRegion(raw.Bytes(s.valuesOf(i, parameters))), Gradient: gradient})
		}
	}
	return regions
}

// valuesOf returns the values of a loan that the shard borrows.
func (s *Shard) valuesOf(loan int, parameters []float32) []float32 {
	if s.Loans[loan].Owner == s.Index {
		return s.Loans[loan].In(parameters)
	}
	return s.borrowed[loan]
}

// stageLoans is placeLoans for the outputs of one of a shard's stages.
func (p *Program) stageLoans(s *Shard, stage int, parameters []float32) (regions []loanRegions) {
	for i, loan := range s.Loans {
		if loan.Stage == stage {
			regions = append(regions, loanRegions{Values: p.inputRegion(raw.Bytes(s.valuesOf(i, parameters)))})
		}
	}
	return regions
}

// addTiedGradients completes the gradients of the shard's tied tensors, and sends its parts of the others to their owners.
// A tensor remains absent only if no stage has a gradient for it.
func (s *Shard) addTiedGradients(gradient []float32, result *ShardResult) error {
	for i, loan := range s.Loans {
		var err error
		isUsed := !slices.Contains(result.unusedLoans, i)
		switch {
		case loan.Owner == s.Index && loan.Borrower != s.Index:
			isUsed, err = s.takePart(i, loan, gradient)
		case loan.Owner == s.Index && isUsed:
			kernel.Add(loan.In(gradient), s.parts[i])
		case loan.Owner != s.Index && loan.Borrower == s.Index:
			err = s.postPart(i, isUsed)
		}
		if err != nil {
			return err
		}
		if loan.Owner == s.Index && isUsed {
			result.Absent = slices.DeleteFunc(result.Absent, func(tensor int) bool { return tensor == loan.Tensor })
		}
	}
	return nil
}

// postPart sends a borrower's part of a gradient, or reports that there is none.
func (s *Shard) postPart(i int, isUsed bool) error {
	if !isUsed {
		return s.Link.Post(loanPhase(i), []float32{0})
	}
	if err := s.Link.Post(loanPhase(i), []float32{1}); err != nil {
		return err
	}
	return postPieces(s.Link, i, s.parts[i])
}

// takePart adds what the borrower has passed to postPart to the owner's gradient.
func (s *Shard) takePart(i int, loan model.Loan, gradient []float32) (isUsed bool, err error) {
	flag, err := s.Link.TakeAll(loan.Borrower, loanPhase(i), nil)
	if err != nil || slices.Equal(flag, []float32{0}) {
		return false, err
	}
	return true, s.takePieces(s.Link, loan.Borrower, i, loan.In(gradient), kernel.Add)
}
