// NEON instructions that Go's assembler lacks, on four 32-bit lanes. The arguments are register numbers in Go's order,
// with the destination last: FSUB4(1, 2, 3) is V3 = V2 - V1. A comparison sets all bits of a lane if it is true, and is
// false for NaN. Source: Arm Architecture Reference Manual for A-profile, section C7.2.

#define ENCODE(opcode, m, n, d) WORD $((opcode) | (m)<<16 | (n)<<5 | (d))

#define FADD4(m, n, d)  ENCODE(0x4e20d400, m, n, d)
#define FSUB4(m, n, d)  ENCODE(0x4ea0d400, m, n, d)
#define FMUL4(m, n, d)  ENCODE(0x6e20dc00, m, n, d)
#define FDIV4(m, n, d)  ENCODE(0x6e20fc00, m, n, d)
#define FMAX4(m, n, d)  ENCODE(0x4e20f400, m, n, d) // propagates NaN
#define FMIN4(m, n, d)  ENCODE(0x4ea0f400, m, n, d) // propagates NaN
#define FMLA4S(m, n, d) ENCODE(0x4f801000, m, n, d) // Vd = fma(Vn, lane 0 of Vm, Vd)
#define FSQRT4(n, d)    ENCODE(0x6ea1f800, 0, n, d)
#define FABS4(n, d)     ENCODE(0x4ea0f800, 0, n, d)
#define FNEG4(n, d)     ENCODE(0x6ea0f800, 0, n, d)
#define FCMGT4(m, n, d) ENCODE(0x6ea0e400, m, n, d) // Vn > Vm
#define FCMEQZ4(n, d)   ENCODE(0x4ea0d800, 0, n, d) // Vn == 0
#define FCMLEZ4(n, d)   ENCODE(0x6ea0d800, 0, n, d) // Vn <= 0
#define FCMLTZ4(n, d)   ENCODE(0x4ea0e800, 0, n, d) // Vn < 0
#define SCVTF4(n, d)    ENCODE(0x4e21d800, 0, n, d) // float32(int32)
#define MUL4(m, n, d)   ENCODE(0x4ea09c00, m, n, d) // integer product
#define BIC4(m, n, d)   ENCODE(0x4e601c00, m, n, d) // Vn &^ Vm
#define SSHR4(s, n, d)  ENCODE(0x4f000400, (64-(s)), n, d) // int32 >> s

// EACH runs STEP(MOVE, SIZE) over R0 elements: four at a time, and then the rest one at a time. STEP loads and stores
// SIZE bytes with the instruction MOVE. A scalar load clears the other lanes, so the same arithmetic serves both loops.
#define EACH(STEP) \
	SUBS $4, R0     \
	BLT  rest       \
vector:             \
	STEP(FMOVQ, 16) \
	SUBS $4, R0     \
	BGE  vector     \
rest:               \
	ADDS $4, R0     \
	BEQ  done       \
scalar:             \
	STEP(FMOVS, 4)  \
	SUBS $1, R0     \
	BNE  scalar     \
done:
