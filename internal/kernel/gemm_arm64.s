//go:build !noasm

#include "textflag.h"
#include "neon_arm64.h"

// A row of a tile of C occupies four consecutive registers, and the current row of B occupies V16 to V19.

#define CLEAR(A, B, C, D) \
	VEOR A, A, A \
	VEOR B, B, B \
	VEOR C, C, C \
	VEOR D, D, D

// FMA_ROW adds the row of B, times the element of A in register a, to the row of C that starts at register c.
#define FMA_ROW(a, c) \
	FMLA4S(a, 16, c)   \
	FMLA4S(a, 17, c+1) \
	FMLA4S(a, 18, c+2) \
	FMLA4S(a, 19, c+3)

// func gemmPanelNEON(m, k int, a *float32, aRow, aCol int, b *float32, bRow int, c *float32, cRow int, overwrite bool)
TEXT ·gemmPanelNEON(SB), NOSPLIT, $0-73
	MOVD  m+0(FP), R0
	MOVD  k+8(FP), R1
	MOVD  a+16(FP), R2
	MOVD  aRow+24(FP), R3
	MOVD  aCol+32(FP), R4
	MOVD  b+40(FP), R5
	MOVD  bRow+48(FP), R6
	MOVD  c+56(FP), R7
	MOVD  cRow+64(FP), R8
	MOVBU overwrite+72(FP), R9

	// Convert the strides to bytes. R10 and R11 are the offsets of a tile's third and fourth row of A.
	LSL $2, R3
	LSL $2, R4
	LSL $2, R6
	LSL $2, R8
	ADD R3, R3, R10
	ADD R3, R10, R11

	// Tiles of four rows have 16 independent chains, enough for four FMA units with a latency of four cycles.
tile:
	CMP  $4, R0
	BLT  row
	MOVD R1, R12
	MOVD R2, R13
	MOVD R5, R14
	CBZ  R9, loadTile
	CLEAR(V0.B16, V1.B16, V2.B16, V3.B16)
	CLEAR(V4.B16, V5.B16, V6.B16, V7.B16)
	CLEAR(V8.B16, V9.B16, V10.B16, V11.B16)
	CLEAR(V12.B16, V13.B16, V14.B16, V15.B16)
	B    tileStep

loadTile:
	MOVD   R7, R15
	VLD1.P (R15)(R8), [V0.S4, V1.S4, V2.S4, V3.S4]
	VLD1.P (R15)(R8), [V4.S4, V5.S4, V6.S4, V7.S4]
	VLD1.P (R15)(R8), [V8.S4, V9.S4, V10.S4, V11.S4]
	VLD1   (R15), [V12.S4, V13.S4, V14.S4, V15.S4]

tileStep:
	// c[i, j] = fma(a[i, p], b[p, j], c[i, j])
	VLD1.P (R14)(R6), [V16.S4, V17.S4, V18.S4, V19.S4]
	FMOVS  (R13), F20
	FMOVS  (R13)(R3), F21
	FMOVS  (R13)(R10), F22
	FMOVS  (R13)(R11), F23
	ADD    R4, R13
	FMA_ROW(20, 0)
	FMA_ROW(21, 4)
	FMA_ROW(22, 8)
	FMA_ROW(23, 12)
	SUBS   $1, R12
	BNE    tileStep

	VST1.P [V0.S4, V1.S4, V2.S4, V3.S4], (R7)(R8)
	VST1.P [V4.S4, V5.S4, V6.S4, V7.S4], (R7)(R8)
	VST1.P [V8.S4, V9.S4, V10.S4, V11.S4], (R7)(R8)
	VST1.P [V12.S4, V13.S4, V14.S4, V15.S4], (R7)(R8)
	ADD    R3<<2, R2
	SUB    $4, R0
	B      tile

	// The remaining rows, one at a time.
row:
	CBZ  R0, done
	MOVD R1, R12
	MOVD R2, R13
	MOVD R5, R14
	CLEAR(V0.B16, V1.B16, V2.B16, V3.B16)
	CBNZ R9, rowStep
	VLD1 (R7), [V0.S4, V1.S4, V2.S4, V3.S4]

rowStep:
	VLD1.P (R14)(R6), [V16.S4, V17.S4, V18.S4, V19.S4]
	FMOVS  (R13), F20
	ADD    R4, R13
	FMA_ROW(20, 0)
	SUBS   $1, R12
	BNE    rowStep

	VST1.P [V0.S4, V1.S4, V2.S4, V3.S4], (R7)(R8)
	ADD    R3, R2
	SUB    $1, R0
	B      row

done:
	RET

// func packTransposedNEON(dst *float32, dstRow int, src *float32, srcRow, n int)
TEXT ·packTransposedNEON(SB), NOSPLIT, $0-40
	MOVD dst+0(FP), R1
	MOVD dstRow+8(FP), R2
	MOVD src+16(FP), R3
	MOVD srcRow+24(FP), R7
	MOVD n+32(FP), R0
	LSL  $2, R2
	ADD  R7<<2, R3, R4
	ADD  R7<<2, R4, R5
	ADD  R7<<2, R5, R6

block:
	// Transpose 4×4 elements: first within the 2×2 blocks, and then the blocks.
	FMOVQ.P 16(R3), F0
	FMOVQ.P 16(R4), F1
	FMOVQ.P 16(R5), F2
	FMOVQ.P 16(R6), F3
	VTRN1   V1.S4, V0.S4, V4.S4
	VTRN2   V1.S4, V0.S4, V5.S4
	VTRN1   V3.S4, V2.S4, V6.S4
	VTRN2   V3.S4, V2.S4, V7.S4
	VTRN1   V6.D2, V4.D2, V0.D2
	VTRN1   V7.D2, V5.D2, V1.D2
	VTRN2   V6.D2, V4.D2, V2.D2
	VTRN2   V7.D2, V5.D2, V3.D2
	VST1.P  [V0.S4], (R1)(R2)
	VST1.P  [V1.S4], (R1)(R2)
	VST1.P  [V2.S4], (R1)(R2)
	VST1.P  [V3.S4], (R1)(R2)
	SUBS    $4, R0
	BNE     block
	RET
