//go:build !noasm

#include "textflag.h"
#include "neon_arm64.h"

#define MOMENTUM_STEP(MOVE, SIZE) \
	MOVE (R1), F0              \
	MOVE (R2), F1              \
	MOVE.P SIZE(R3), F2        \
	VFMLA V17.S4, V1.S4, V2.S4 \ // m = fma(mu, m, g)
	VFMLS V16.S4, V2.S4, V0.S4 \ // w = fma(-rate, m, w)
	MOVE.P F2, SIZE(R2)        \
	MOVE.P F0, SIZE(R1)

// func momentumNEON(w, m, g []float32, rate, mu float32)
TEXT ·momentumNEON(SB), NOSPLIT, $0-80
	MOVD w_len+8(FP), R0
	MOVD w_base+0(FP), R1
	MOVD m_base+24(FP), R2
	MOVD g_base+48(FP), R3
	FMOVS rate+72(FP), F16
	VDUP V16.S[0], V16.S4
	FMOVS mu+76(FP), F17
	VDUP V17.S[0], V17.S4
	EACH(MOMENTUM_STEP)
	RET

#define ADAGRAD_STEP(MOVE, SIZE) \
	MOVE (R1), F0              \
	MOVE (R2), F1              \
	MOVE.P SIZE(R3), F2        \
	VFMLA V2.S4, V2.S4, V1.S4  \ // s = fma(g, g, s)
	MOVE.P F1, SIZE(R2)        \
	FSQRT4(1, 1)               \
	FADD4(17, 1, 1)            \
	FDIV4(1, 2, 2)             \
	VFMLS V16.S4, V2.S4, V0.S4 \ // w = fma(-rate, g/(√s+epsilon), w)
	MOVE.P F0, SIZE(R1)

// func adagradNEON(w, s, g []float32, rate, epsilon float32)
TEXT ·adagradNEON(SB), NOSPLIT, $0-80
	MOVD w_len+8(FP), R0
	MOVD w_base+0(FP), R1
	MOVD s_base+24(FP), R2
	MOVD g_base+48(FP), R3
	FMOVS rate+72(FP), F16
	VDUP V16.S[0], V16.S4
	FMOVS epsilon+76(FP), F17
	VDUP V17.S[0], V17.S4
	EACH(ADAGRAD_STEP)
	RET

#define ADAM_STEP(MOVE, SIZE) \
	MOVE (R1), F0              \
	MOVE (R2), F1              \
	MOVE (R3), F2              \
	MOVE.P SIZE(R4), F3        \
	FMUL4(3, 19, 4)            \
	VFMLA V18.S4, V1.S4, V4.S4 \ // m = fma(beta1, m, oneMinusBeta1*g)
	MOVE.P F4, SIZE(R2)        \
	FMUL4(3, 22, 5)            \
	FMUL4(3, 5, 5)             \
	VFMLA V21.S4, V2.S4, V5.S4 \ // v = fma(beta2, v, oneMinusBeta2*g*g)
	MOVE.P F5, SIZE(R3)        \
	FMUL4(20, 4, 4)            \
	FMUL4(23, 5, 5)            \
	FSQRT4(5, 5)               \
	FADD4(17, 5, 5)            \
	FDIV4(5, 4, 4)             \
	VFMLS V16.S4, V4.S4, V0.S4 \ // w = fma(-rate, m*correction1/(√(v*correction2)+epsilon), w)
	MOVE.P F0, SIZE(R1)

// func adamNEON(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32)
TEXT ·adamNEON(SB), NOSPLIT, $0-128
	MOVD w_len+8(FP), R0
	MOVD w_base+0(FP), R1
	MOVD m_base+24(FP), R2
	MOVD v_base+48(FP), R3
	MOVD g_base+72(FP), R4
	FMOVS rate+96(FP), F16
	VDUP V16.S[0], V16.S4
	FMOVS epsilon+100(FP), F17
	VDUP V17.S[0], V17.S4
	FMOVS beta1+104(FP), F18
	VDUP V18.S[0], V18.S4
	FMOVS oneMinusBeta1+108(FP), F19
	VDUP V19.S[0], V19.S4
	FMOVS correction1+112(FP), F20
	VDUP V20.S[0], V20.S4
	FMOVS beta2+116(FP), F21
	VDUP V21.S[0], V21.S4
	FMOVS oneMinusBeta2+120(FP), F22
	VDUP V22.S[0], V22.S4
	FMOVS correction2+124(FP), F23
	VDUP V23.S[0], V23.S4
	EACH(ADAM_STEP)
	RET

#define FTRL_STEP(MOVE, SIZE) \
	MOVE (R1), F0                 \
	MOVE (R2), F1                 \
	MOVE (R3), F2                 \
	MOVE.P SIZE(R4), F3           \
	FCMEQZ4(2, 4)                 \
	FCMEQZ4(1, 5)                 \
	VAND V5.B16, V4.B16, V4.B16   \
	FCMEQZ4(0, 5)                 \
	BIC4(5, 4, 4)                 \ // if n == 0 && z == 0 && w != 0
	VBIT V21.B16, V0.B16, V19.B16 \
	FMUL4(18, 0, 5)               \
	FADD4(19, 5, 5)               \
	FNEG4(5, 5)                   \
	VBIT V4.B16, V5.B16, V1.B16   \ // then z = -(w*initScale + copySign(l1, w))
	FMUL4(3, 3, 5)                \
	FADD4(2, 5, 5)                \ // sumSquares = g*g + n
	MOVE.P F5, SIZE(R3)           \
	FSQRT4(5, 5)                  \ // root
	FSQRT4(2, 2)                  \
	FSUB4(2, 5, 2)                \
	FMUL4(16, 2, 2)               \ // sigma = (root - √n) * invRate
	FMUL4(0, 2, 2)                \
	FADD4(3, 1, 1)                \
	FSUB4(2, 1, 1)                \ // z = z + g - sigma*w
	MOVE.P F1, SIZE(R2)           \
	VBIT V21.B16, V1.B16, V19.B16 \
	FSUB4(1, 19, 0)               \
	FADD4(5, 17, 5)               \
	FMUL4(16, 5, 5)               \
	FADD4(20, 5, 5)               \
	FDIV4(5, 0, 0)                \ // w = (copySign(l1, z) - z) / ((beta+root)*invRate + l2)
	FABS4(1, 1)                   \
	FCMGT4(22, 1, 1)              \
	VAND V1.B16, V0.B16, V0.B16   \ // w = 0 unless |z| > l1
	MOVE.P F0, SIZE(R1)

// func ftrlNEON(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32)
TEXT ·ftrlNEON(SB), NOSPLIT, $0-116
	MOVD w_len+8(FP), R0
	MOVD w_base+0(FP), R1
	MOVD z_base+24(FP), R2
	MOVD n_base+48(FP), R3
	MOVD g_base+72(FP), R4
	FMOVS invRate+96(FP), F16
	VDUP V16.S[0], V16.S4
	FMOVS beta+100(FP), F17
	VDUP V17.S[0], V17.S4
	FMOVS initScale+104(FP), F18
	VDUP V18.S[0], V18.S4
	FMOVS l1+108(FP), F19
	VDUP V19.S[0], V19.S4
	FMOVS l2+112(FP), F20
	VDUP V20.S[0], V20.S4
	MOVW $0x80000000, R5
	VDUP R5, V21.S4 // the sign bit
	VMOV V19.B16, V22.B16 // l1, because the loop changes the sign of V19.B16
	EACH(FTRL_STEP)
	RET

#define INCREMENTAL_FTRL_STEP(MOVE, SIZE) \
	MOVE (R1), F0                 \
	MOVE (R2), F1                 \
	MOVE (R3), F2                 \
	MOVE.P SIZE(R4), F3           \
	FABS4(1, 4)                   \
	FCMGT4(22, 4, 4)              \
	VBIT V21.B16, V1.B16, V19.B16 \
	VBIT V4.B16, V19.B16, V1.B16  \ // z = copySign(l1, z) if |z| > l1
	VBIT V21.B16, V0.B16, V19.B16 \
	FNEG4(19, 5)                  \
	FCMEQZ4(0, 4)                 \
	VBIT V4.B16, V1.B16, V5.B16   \ // r = z if w == 0, else -copySign(l1, w)
	FMUL4(3, 3, 4)                \
	FADD4(2, 4, 2)                \ // n = g*g + n
	MOVE.P F2, SIZE(R3)           \
	FSQRT4(2, 2)                  \
	FADD4(2, 17, 2)               \
	FMUL4(16, 2, 2)               \
	FADD4(20, 2, 2)               \ // d = (beta+√n)*invRate + l2
	FADD4(3, 5, 1)                \
	FMUL4(0, 2, 4)                \
	FSUB4(4, 1, 1)                \ // z = r + g - d*w
	MOVE.P F1, SIZE(R2)           \
	VBIT V21.B16, V1.B16, V19.B16 \
	FSUB4(5, 19, 5)               \
	FSUB4(3, 5, 5)                \
	FDIV4(2, 5, 5)                \
	FADD4(5, 0, 0)                \ // w += (copySign(l1, z) - r - g) / d
	FABS4(1, 1)                   \
	FCMGT4(22, 1, 1)              \
	VAND V1.B16, V0.B16, V0.B16   \ // w = 0 unless |z| > l1
	MOVE.P F0, SIZE(R1)

// func incrementalFTRLNEON(w, z, n, g []float32, invRate, beta, l1, l2 float32)
TEXT ·incrementalFTRLNEON(SB), NOSPLIT, $0-112
	MOVD w_len+8(FP), R0
	MOVD w_base+0(FP), R1
	MOVD z_base+24(FP), R2
	MOVD n_base+48(FP), R3
	MOVD g_base+72(FP), R4
	FMOVS invRate+96(FP), F16
	VDUP V16.S[0], V16.S4
	FMOVS beta+100(FP), F17
	VDUP V17.S[0], V17.S4
	FMOVS l1+104(FP), F19
	VDUP V19.S[0], V19.S4
	FMOVS l2+108(FP), F20
	VDUP V20.S[0], V20.S4
	MOVW $0x80000000, R5
	VDUP R5, V21.S4 // the sign bit
	VMOV V19.B16, V22.B16 // l1, because the loop changes the sign of V19.B16
	EACH(INCREMENTAL_FTRL_STEP)
	RET
