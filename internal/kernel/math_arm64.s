//go:build !noasm

#include "textflag.h"
#include "neon_arm64.h"

// LOAD_CONSTANTS broadcasts the 16 elements of a table in kernels_arm64.go to V16 to V31.
#define LOAD_CONSTANTS(table) \
	MOVD $table(SB), R3                              \
	VLD4R.P 16(R3), [V16.S4, V17.S4, V18.S4, V19.S4] \
	VLD4R.P 16(R3), [V20.S4, V21.S4, V22.S4, V23.S4] \
	VLD4R.P 16(R3), [V24.S4, V25.S4, V26.S4, V27.S4] \
	VLD4R.P 16(R3), [V28.S4, V29.S4, V30.S4, V31.S4]

// REDUCE_EXP is reduceExp of V0, with n in V1 and e^r - 1 in V0. It overwrites V2 and V3.
#define REDUCE_EXP \
	VMOV V17.B16, V2.B16       \
	VFMLA V16.S4, V0.S4, V2.S4 \ // shifted = fma(x, Log2E, RoundToInt)
	VSUB V17.S4, V2.S4, V1.S4  \ // n
	FSUB4(17, 2, 2)            \ // rounded
	VFMLS V18.S4, V2.S4, V0.S4 \
	VFMLS V19.S4, V2.S4, V0.S4 \ // r
	VMOV V21.B16, V2.B16       \
	VFMLA V0.S4, V20.S4, V2.S4 \
	VMOV V22.B16, V3.B16       \
	VFMLA V0.S4, V2.S4, V3.S4  \
	VMOV V23.B16, V2.B16       \
	VFMLA V0.S4, V3.S4, V2.S4  \
	VMOV V24.B16, V3.B16       \
	VFMLA V0.S4, V2.S4, V3.S4  \
	VMOV V25.B16, V2.B16       \
	VFMLA V0.S4, V3.S4, V2.S4  \ // q
	FMUL4(0, 0, 3)             \
	VFMLA V2.S4, V3.S4, V0.S4    // fma(r*r, q, r)

// POWER_OF_TWO is powerOfTwo in place. The bits of 1.0 are the exponent bias.
#define POWER_OF_TWO(V) \
	VSHL $23, V, V    \
	VADD V26.S4, V, V

// EXP32 is exp32 of V0 in place. It overwrites V1 to V3.
#define EXP32 \
	FMIN4(27, 0, 0)          \
	FMAX4(28, 0, 0)          \ // -104 <= x <= 89
	REDUCE_EXP               \
	SSHR4(1, 1, 2)           \ // half = n >> 1
	VSUB V2.S4, V1.S4, V1.S4 \
	POWER_OF_TWO(V2.S4)      \
	POWER_OF_TWO(V1.S4)      \
	FADD4(26, 0, 0)          \
	FMUL4(2, 0, 0)           \
	FMUL4(1, 0, 0)             // (expm1 + 1) * 2^half * 2^(n-half)

#define EXP_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0 \
	EXP32               \
	MOVE.P F0, SIZE(R1)

// func expNEON(dst, src []float32)
TEXT ·expNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD src_base+24(FP), R2
	LOAD_CONSTANTS(·expConstants)
	EACH(EXP_STEP)
	RET

#define SIGMOID_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F4          \
	FABS4(4, 0)                  \
	FNEG4(0, 0)                  \
	EXP32                        \ // e = exp32(-|x|)
	FADD4(26, 0, 1)              \
	FCMLTZ4(4, 4)                \
	VBIF V4.B16, V26.B16, V0.B16 \
	FDIV4(1, 0, 0)               \ // e/(e+1) if x < 0, else 1/(e+1)
	MOVE.P F0, SIZE(R1)

// func sigmoidNEON(dst, src []float32)
TEXT ·sigmoidNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD src_base+24(FP), R2
	LOAD_CONSTANTS(·expConstants)
	EACH(SIGMOID_STEP)
	RET

#define TANH_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F4         \
	FABS4(4, 0)                 \
	VEOR V0.B16, V4.B16, V4.B16 \ // the sign of x
	FMUL4(31, 0, 0)             \
	FMAX4(29, 0, 0)             \ // y = max(-2*|x|, -40)
	REDUCE_EXP                  \
	POWER_OF_TWO(V1.S4)         \
	FSUB4(26, 1, 2)             \
	VFMLA V0.S4, V1.S4, V2.S4   \ // e = fma(scale, expm1, scale-1)
	FADD4(30, 2, 0)             \
	FDIV4(0, 2, 0)              \
	FABS4(0, 0)                 \
	VORR V4.B16, V0.B16, V0.B16 \ // |e / (e+2)| with the sign of x
	MOVE.P F0, SIZE(R1)

// func tanhNEON(dst, src []float32)
TEXT ·tanhNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD src_base+24(FP), R2
	LOAD_CONSTANTS(·expConstants)
	EACH(TANH_STEP)
	RET

#define LOG_STEP(MOVE, SIZE) \
	MOVE.P SIZE(R2), F0          \
	FCMGT4(0, 28, 1)             \ // x < smallestNormal
	FMUL4(29, 0, 2)              \
	VBIF V1.B16, V0.B16, V2.B16  \ // scaled
	VAND V30.B16, V1.B16, V1.B16 \ // n = -23 or 0
	VSUB V31.S4, V2.S4, V3.S4    \
	SSHR4(23, 3, 3)              \ // exponent = int32(bits-TwoThirdsBits) >> 23
	SCVTF4(3, 4)                 \
	FADD4(4, 1, 1)               \ // n += float32(exponent)
	VSHL $23, V3.S4, V3.S4       \
	VSUB V3.S4, V2.S4, V2.S4     \
	FSUB4(27, 2, 2)              \ // f
	VMOV V17.B16, V3.B16         \
	VFMLA V2.S4, V16.S4, V3.S4   \
	VMOV V18.B16, V4.B16         \
	VFMLA V2.S4, V3.S4, V4.S4    \
	VMOV V19.B16, V3.B16         \
	VFMLA V2.S4, V4.S4, V3.S4    \
	VMOV V20.B16, V4.B16         \
	VFMLA V2.S4, V3.S4, V4.S4    \
	VMOV V21.B16, V3.B16         \
	VFMLA V2.S4, V4.S4, V3.S4    \
	VMOV V22.B16, V4.B16         \
	VFMLA V2.S4, V3.S4, V4.S4    \
	VMOV V23.B16, V3.B16         \
	VFMLA V2.S4, V4.S4, V3.S4    \
	VMOV V24.B16, V4.B16         \
	VFMLA V2.S4, V3.S4, V4.S4    \ // q
	FMUL4(2, 2, 3)               \
	FMUL4(4, 3, 3)               \
	VFMLA V25.S4, V1.S4, V3.S4   \ // result = fma(n, Ln2Low, f*f*q)
	FADD4(2, 3, 3)               \
	VFMLA V26.S4, V1.S4, V3.S4   \ // result = fma(n, Ln2High, result+f)
	FCMGT4(0, 14, 1)             \
	VBIF V1.B16, V0.B16, V3.B16  \ // x if it is +Inf or NaN
	FCMLTZ4(0, 1)                \
	VORR V1.B16, V3.B16, V3.B16  \ // NaN if x < 0
	FCMEQZ4(0, 1)                \
	VBIT V1.B16, V15.B16, V3.B16 \ // -Inf if x == 0
	MOVE.P F3, SIZE(R1)

// func logNEON(dst, src []float32)
TEXT ·logNEON(SB), NOSPLIT, $0-48
	MOVD dst_len+8(FP), R0
	MOVD dst_base+0(FP), R1
	MOVD src_base+24(FP), R2
	LOAD_CONSTANTS(·logConstants)
	MOVW $0x7f800000, R3
	VDUP R3, V14.S4 // +Inf
	FNEG4(14, 15) // -Inf
	EACH(LOG_STEP)
	RET
