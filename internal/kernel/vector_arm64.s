//go:build !noasm

#include "textflag.h"
#include "neon_arm64.h"

#define AXPY_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R1), F0        \
	MOVE (R2), F1              \
	VFMLA V16.S4, V0.S4, V1.S4 \ // y = fma(alpha, x, y)
	MOVE.P F1, SIZE(R2)

// func axpyNEON(alpha float32, x, y []float32)
TEXT ·axpyNEON(SB), NOSPLIT, $0-56
	FMOVS alpha+0(FP), F16
	VDUP V16.S[0], V16.S4
	MOVD x_len+16(FP), R0
	MOVD x_base+8(FP), R1
	MOVD y_base+32(FP), R2
	EACH(AXPY_STEP)
	RET

#define ADD_STEP(MOVE, SIZE) \
	MOVE (R1), F0       \
	MOVE.P SIZE(R2), F1 \
	FADD4(1, 0, 0)      \ // dst += x
	MOVE.P F0, SIZE(R1)

// func addNEON(dst, x []float32)
TEXT ·addNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD x_base+24(FP), R2
	EACH(ADD_STEP)
	RET

#define SCALE_STEP(MOVE, SIZE) \
	MOVE (R1), F0       \
	FMUL4(16, 0, 0)     \ // x *= alpha
	MOVE.P F0, SIZE(R1)

// func scaleNEON(alpha float32, x []float32)
TEXT ·scaleNEON(SB), NOSPLIT, $0-32
	FMOVS alpha+0(FP), F16
	VDUP V16.S[0], V16.S4
	MOVD x_len+16(FP), R0
	MOVD x_base+8(FP), R1
	EACH(SCALE_STEP)
	RET

#define DIVIDE_STEP(MOVE, SIZE) \
	MOVE (R1), F0       \
	FDIV4(16, 0, 0)     \ // x /= divisor
	MOVE.P F0, SIZE(R1)

// func divideNEON(divisor float32, x []float32)
TEXT ·divideNEON(SB), NOSPLIT, $0-32
	FMOVS divisor+0(FP), F16
	VDUP V16.S[0], V16.S4
	MOVD x_len+16(FP), R0
	MOVD x_base+8(FP), R1
	EACH(DIVIDE_STEP)
	RET

#define RELU_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0 \
	FCMLTZ4(0, 1)       \
	BIC4(1, 0, 0)       \ // if v < 0 { v = 0 }
	MOVE.P F0, SIZE(R1)

// func reluNEON(dst, src []float32)
TEXT ·reluNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD src_base+24(FP), R2
	EACH(RELU_STEP)
	RET

#define RELU_GRAD_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0 \
	MOVE.P SIZE(R3), F1 \
	FCMLEZ4(1, 1)       \
	BIC4(1, 0, 0)       \ // if out <= 0 { grad = 0 }
	MOVE.P F0, SIZE(R1)

// func reluGradNEON(dst, grad, out []float32)
TEXT ·reluGradNEON(SB), NOSPLIT, $0-72
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD grad_base+24(FP), R2
	MOVD out_base+48(FP), R3
	EACH(RELU_GRAD_STEP)
	RET

#define TANH_GRAD_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0       \
	MOVE.P SIZE(R3), F1       \
	VMOV V16.B16, V2.B16      \
	VFMLS V1.S4, V1.S4, V2.S4 \
	FMUL4(2, 0, 0)            \ // grad * fma(-out, out, 1)
	MOVE.P F0, SIZE(R1)

// func tanhGradNEON(dst, grad, out []float32)
TEXT ·tanhGradNEON(SB), NOSPLIT, $0-72
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD grad_base+24(FP), R2
	MOVD out_base+48(FP), R3
	FMOVS $1.0, F16
	VDUP V16.S[0], V16.S4
	EACH(TANH_GRAD_STEP)
	RET

#define SIGMOID_GRAD_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0       \
	MOVE.P SIZE(R3), F1       \
	VFMLS V1.S4, V1.S4, V1.S4 \
	FMUL4(1, 0, 0)            \ // grad * fma(-out, out, out)
	MOVE.P F0, SIZE(R1)

// func sigmoidGradNEON(dst, grad, out []float32)
TEXT ·sigmoidGradNEON(SB), NOSPLIT, $0-72
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD grad_base+24(FP), R2
	MOVD out_base+48(FP), R3
	EACH(SIGMOID_GRAD_STEP)
	RET

#define FINITE_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R1), F0         \
	FSUB4(0, 0, 0)              \ // x - x is +0 if x is finite, and otherwise NaN
	VORR V0.B16, V1.B16, V1.B16

// func finiteNEON(x []float32) bool
TEXT ·finiteNEON(SB), NOSPLIT, $0-25
	MOVD x_len+8(FP), R0
	MOVD x_base+0(FP), R1
	VEOR V1.B16, V1.B16, V1.B16
	EACH(FINITE_STEP)
	VMOV V1.D[0], R2
	VMOV V1.D[1], R3
	ORR R2, R3
	CMP $0, R3
	CSET EQ, R3
	MOVB R3, ret+24(FP)
	RET

// The reductions keep their 32 lanes in V0 to V7. They copy a partial last block to the stack, pad it with +0, and run
// their loop once more on the copy.

#define CLEAR_LANES \
	VEOR V0.B16, V0.B16, V0.B16 \
	VEOR V1.B16, V1.B16, V1.B16 \
	VEOR V2.B16, V2.B16, V2.B16 \
	VEOR V3.B16, V3.B16, V3.B16 \
	VEOR V4.B16, V4.B16, V4.B16 \
	VEOR V5.B16, V5.B16, V5.B16 \
	VEOR V6.B16, V6.B16, V6.B16 \
	VEOR V7.B16, V7.B16, V7.B16

#define CLEAR_BLOCK(R) \
	STP (ZR, ZR), 0(R)   \
	STP (ZR, ZR), 16(R)  \
	STP (ZR, ZR), 32(R)  \
	STP (ZR, ZR), 48(R)  \
	STP (ZR, ZR), 64(R)  \
	STP (ZR, ZR), 80(R)  \
	STP (ZR, ZR), 96(R)  \
	STP (ZR, ZR), 112(R)

// ADD_LANES is addLanes, with the result in F0.
#define ADD_LANES \
	FADD4(4, 0, 0)      \ // 16 onto 16
	FADD4(5, 1, 1)      \
	FADD4(6, 2, 2)      \
	FADD4(7, 3, 3)      \
	FADD4(2, 0, 0)      \ // 8 onto 8
	FADD4(3, 1, 1)      \
	FADD4(1, 0, 0)      \ // 4 onto 4
	VDUP V0.D[1], V1.D2 \
	FADD4(1, 0, 0)      \ // 2 onto 2
	VDUP V0.S[1], V1.S4 \
	FADDS F1, F0

#define COPY_X(MOVE, SIZE) \
	MOVE.P SIZE(R1), F16 \
	MOVE.P F16, SIZE(R3)

#define COPY_XY(MOVE, SIZE) \
	COPY_X(MOVE, SIZE)   \
	MOVE.P SIZE(R2), F16 \
	MOVE.P F16, SIZE(R4)

// func sumNEON(x []float32) float32
TEXT ·sumNEON(SB), NOSPLIT, $128-28
	MOVD x_len+8(FP), R0
	MOVD x_base+0(FP), R1
	CLEAR_LANES
	B next

block:
	VLD1.P 64(R1), [V16.S4, V17.S4, V18.S4, V19.S4]
	VLD1.P 64(R1), [V20.S4, V21.S4, V22.S4, V23.S4]
	FADD4(16, 0, 0)
	FADD4(17, 1, 1)
	FADD4(18, 2, 2)
	FADD4(19, 3, 3)
	FADD4(20, 4, 4)
	FADD4(21, 5, 5)
	FADD4(22, 6, 6)
	FADD4(23, 7, 7)
	SUB $32, R0

next:
	CMP $32, R0
	BGE block
	CBNZ R0, pad
	ADD_LANES
	FMOVS F0, ret+24(FP)
	RET

pad:
	MOVD $paddedX-128(SP), R3
	CLEAR_BLOCK(R3)
	EACH(COPY_X)
	MOVD $paddedX-128(SP), R1
	MOVD $32, R0
	B block

// func dotNEON(x, y []float32) float32
TEXT ·dotNEON(SB), NOSPLIT, $256-52
	MOVD x_len+8(FP), R0
	MOVD x_base+0(FP), R1
	MOVD y_base+24(FP), R2
	CLEAR_LANES
	B next

block:
	VLD1.P 64(R1), [V16.S4, V17.S4, V18.S4, V19.S4]
	VLD1.P 64(R1), [V20.S4, V21.S4, V22.S4, V23.S4]
	VLD1.P 64(R2), [V24.S4, V25.S4, V26.S4, V27.S4]
	VLD1.P 64(R2), [V28.S4, V29.S4, V30.S4, V31.S4]
	VFMLA V24.S4, V16.S4, V0.S4
	VFMLA V25.S4, V17.S4, V1.S4
	VFMLA V26.S4, V18.S4, V2.S4
	VFMLA V27.S4, V19.S4, V3.S4
	VFMLA V28.S4, V20.S4, V4.S4
	VFMLA V29.S4, V21.S4, V5.S4
	VFMLA V30.S4, V22.S4, V6.S4
	VFMLA V31.S4, V23.S4, V7.S4
	SUB $32, R0

next:
	CMP $32, R0
	BGE block
	CBNZ R0, pad
	ADD_LANES
	FMOVS F0, ret+48(FP)
	RET

pad:
	MOVD $paddedX-256(SP), R3
	MOVD $paddedY-128(SP), R4
	CLEAR_BLOCK(R3)
	CLEAR_BLOCK(R4)
	EACH(COPY_XY)
	MOVD $paddedX-256(SP), R1
	MOVD $paddedY-128(SP), R2
	MOVD $32, R0
	B block

// func fingerprintNEON(lanes *[32]uint32, words []uint32, factor uint32)
TEXT ·fingerprintNEON(SB), NOSPLIT, $0-36
	MOVD words_len+16(FP), R0 // a multiple of 32
	MOVD words_base+8(FP), R1
	MOVD lanes+0(FP), R2
	MOVWU factor+32(FP), R3
	VDUP R3, V24.S4
	ADD $64, R2, R3
	VLD1 (R2), [V0.S4, V1.S4, V2.S4, V3.S4]
	VLD1 (R3), [V4.S4, V5.S4, V6.S4, V7.S4]
	CBZ R0, done

block:
	// lanes = lanes*factor + words
	VLD1.P 64(R1), [V16.S4, V17.S4, V18.S4, V19.S4]
	VLD1.P 64(R1), [V20.S4, V21.S4, V22.S4, V23.S4]
	MUL4(24, 0, 0)
	MUL4(24, 1, 1)
	MUL4(24, 2, 2)
	MUL4(24, 3, 3)
	MUL4(24, 4, 4)
	MUL4(24, 5, 5)
	MUL4(24, 6, 6)
	MUL4(24, 7, 7)
	VADD V16.S4, V0.S4, V0.S4
	VADD V17.S4, V1.S4, V1.S4
	VADD V18.S4, V2.S4, V2.S4
	VADD V19.S4, V3.S4, V3.S4
	VADD V20.S4, V4.S4, V4.S4
	VADD V21.S4, V5.S4, V5.S4
	VADD V22.S4, V6.S4, V6.S4
	VADD V23.S4, V7.S4, V7.S4
	SUBS $32, R0
	BNE block

done:
	VST1 [V0.S4, V1.S4, V2.S4, V3.S4], (R2)
	VST1 [V4.S4, V5.S4, V6.S4, V7.S4], (R3)
	RET
