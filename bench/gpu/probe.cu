// One warp computes C = A B with a tensor-core instruction. A is 16 x 16 and B is 16 x 8, both in bf16 and row by row.
// C is 16 x 8, in f32. The operands take the way of a fast kernel: cp.async into shared memory, and ldmatrix from it.

__device__ unsigned locate_shared(const void *pointer) { return (unsigned)__cvta_generic_to_shared(pointer); }

__device__ void copy_16_bytes(unsigned short *to, const unsigned short *from) {
    asm volatile("cp.async.cg.shared.global [%0], [%1], 16;" ::"r"(locate_shared(to)), "l"(from) : "memory");
}

extern "C" __global__ void multiply(const unsigned short *a, const unsigned short *b, float *c) {
    __shared__ __align__(16) unsigned short shared_a[16 * 16];
    __shared__ __align__(16) unsigned short shared_b[16 * 8];
    const int lane = threadIdx.x;
    copy_16_bytes(shared_a + 8 * lane, a + 8 * lane);
    if (lane < 16) copy_16_bytes(shared_b + 8 * lane, b + 8 * lane);
    asm volatile("cp.async.wait_all;" ::: "memory");
    __syncthreads();

    // Each lane names one row of eight numbers.
    const unsigned row_of_a = locate_shared(shared_a + 16 * (lane % 16) + 8 * (lane / 16));
    const unsigned row_of_b = locate_shared(shared_b + 8 * (lane % 16));
    unsigned left[4];
    unsigned right[2];
    asm volatile("ldmatrix.sync.aligned.m8n8.x4.shared.b16 {%0, %1, %2, %3}, [%4];"
                 : "=r"(left[0]), "=r"(left[1]), "=r"(left[2]), "=r"(left[3])
                 : "r"(row_of_a));
    asm volatile("ldmatrix.sync.aligned.m8n8.x2.trans.shared.b16 {%0, %1}, [%2];"
                 : "=r"(right[0]), "=r"(right[1])
                 : "r"(row_of_b));

    float sums[4] = {};
    asm volatile("mma.sync.aligned.m16n8k16.row.col.f32.bf16.bf16.f32 "
                 "{%0, %1, %2, %3}, {%4, %5, %6, %7}, {%8, %9}, {%0, %1, %2, %3};"
                 : "+f"(sums[0]), "+f"(sums[1]), "+f"(sums[2]), "+f"(sums[3])
                 : "r"(left[0]), "r"(left[1]), "r"(left[2]), "r"(left[3]), "r"(right[0]), "r"(right[1]));

    // A lane has two neighbouring columns, in one row and in the row eight below it.
    for (int i = 0; i < 4; i++) c[8 * (lane / 4 + 8 * (i / 2)) + 2 * (lane % 4) + i % 2] = sums[i];
}
