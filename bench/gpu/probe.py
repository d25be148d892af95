"""Tries NVIDIA's C interfaces as an engine without PyTorch would call them: NVRTC with a tensor-core kernel, cuBLASLt
with f32 sums, a CUDA graph of both, and two NCCL ranks on one card.

The machine's own PyTorch loads the libraries, holds the buffers and gives the right results. Without a GPU, the kernel
is only compiled, the product only described, and the ranks use Gloo.
"""

import os
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from ctypes import (
    CDLL,
    byref,
    c_char_p,
    c_float,
    c_int64,
    c_size_t,
    c_uint64,
    c_void_p,
    create_string_buffer,
)
from pathlib import Path

import torch
import torch.distributed as dist
from torch import Tensor

HAS_GPU = torch.cuda.is_available()
DEVICE = "cuda" if HAS_GPU else "cpu"
# Values of cudaDataType, cublasComputeType_t and CUstreamCaptureMode.
F32 = 0
BF16 = 14
COMPUTE_F32 = 68
CAPTURE_THREAD_LOCAL = 1
# Sums in f32 stay far below this relative error, and sums in bf16 far above it.
TOLERANCE = 1e-4
REPEATS = 20


class Library:
    """Its functions raise an error unless they return 0."""

    def __init__(self, name: str) -> None:
        self._library = CDLL(name)

    def call(self, function: str, *arguments: object) -> None:
        if status := self._library[function](*arguments):
            raise RuntimeError(f"{function} returned {status}")

    def create(self, function: str, *arguments: object) -> c_void_p:
        handle = c_void_p()
        self.call(function, byref(handle), *arguments)
        return handle


def locate(tensor: Tensor) -> c_void_p:
    return c_void_p(tensor.data_ptr())


def find_stream() -> c_void_p:
    return c_void_p(torch.cuda.current_stream().cuda_stream)


def draw(rows: int, columns: int) -> Tensor:
    return torch.randn(rows, columns, device=DEVICE, dtype=torch.bfloat16)


def compare(found: Tensor, expected: Tensor) -> str:
    error = ((found.double() - expected).norm() / expected.norm()).item()
    if not error < TOLERANCE:
        raise RuntimeError(f"the relative error is {error:.1e}")
    return f"relative error {error:.1e}"


def measure_seconds(work: Callable[[], object]) -> float:
    work()
    torch.cuda.synchronize()
    began = time.perf_counter()
    for _ in range(REPEATS):
        work()
    torch.cuda.synchronize()
    return (time.perf_counter() - began) / REPEATS


def compile_kernel() -> bytes:
    nvrtc = Library("libnvrtc.so.13")
    major, minor = torch.cuda.get_device_capability() if HAS_GPU else (9, 0)
    source = Path(__file__).with_suffix(".cu").read_bytes()
    program = nvrtc.create("nvrtcCreateProgram", source, b"probe.cu", 0, None, None)
    nvrtc.call("nvrtcCompileProgram", program, 1, byref(c_char_p(f"-arch=sm_{major}{minor}".encode())))
    size = c_size_t()
    nvrtc.call("nvrtcGetCUBINSize", program, byref(size))
    cubin = create_string_buffer(size.value)
    nvrtc.call("nvrtcGetCUBIN", program, cubin)
    return cubin.raw


class TileProduct:
    """The kernel of probe.cu."""

    def __init__(self, cubin: bytes) -> None:
        self.a = draw(16, 16)
        self.b = draw(16, 8)
        self.c = torch.full((16, 8), torch.nan, device=DEVICE)
        self._driver = Library("libcuda.so.1")
        module = self._driver.create("cuModuleLoadData", cubin)
        self._function = self._driver.create("cuModuleGetFunction", module, b"multiply")

    def launch(self) -> None:
        addresses = torch.tensor([tensor.data_ptr() for tensor in (self.a, self.b, self.c)])
        parameters = (c_void_p * 3)(*(address.data_ptr() for address in addresses))
        self._driver.call("cuLaunchKernel", self._function, 1, 1, 1, 32, 1, 1, 0, find_stream(), parameters, None)

    def check(self) -> str:
        return compare(self.c, self.a.double() @ self.b.double())


class SummedProduct:
    """C += A B by cuBLASLt, from bf16 into f32, as a gradient is accumulated."""

    def __init__(self, side: int) -> None:
        self.a = draw(side, side)
        self.b = draw(side, side)
        self.c = torch.zeros(side, side, device=DEVICE)
        self._workspace = torch.empty(32 << 20, dtype=torch.uint8, device=DEVICE)
        self._blas = Library("libcublasLt.so.13")
        shape = [c_uint64(side), c_uint64(side), c_int64(side)]
        self._narrow = self._blas.create("cublasLtMatrixLayoutCreate", BF16, *shape)
        self._wide = self._blas.create("cublasLtMatrixLayoutCreate", F32, *shape)
        self._product = self._blas.create("cublasLtMatmulDescCreate", COMPUTE_F32, F32)
        self._handle = self._blas.create("cublasLtCreate") if HAS_GPU else None

    def launch(self) -> None:
        one = byref(c_float(1))
        # cuBLASLt takes matrices column by column, so the operands change places.
        operands = [one, locate(self.b), self._narrow, locate(self.a), self._narrow]
        sums = [one, locate(self.c), self._wide, locate(self.c), self._wide]
        workspace = [locate(self._workspace), c_size_t(self._workspace.nbytes)]
        arguments = [self._handle, self._product, *operands, *sums, None, *workspace, find_stream()]
        self._blas.call("cublasLtMatmul", *arguments)

    def check(self, launches: int) -> str:
        return compare(self.c, launches * (self.a.double() @ self.b.double()))


def try_nvrtc() -> str:
    began = time.perf_counter()
    cubin = compile_kernel()
    compiled = f"compiled in {time.perf_counter() - began:.2f} s"
    if not HAS_GPU:
        return f"{compiled}, but not run"
    tile = TileProduct(cubin)
    tile.launch()
    return f"{compiled}, {tile.check()}"


def try_cublaslt() -> str:
    side = 4096
    product = SummedProduct(side)
    if not HAS_GPU:
        return "described, but not run"
    seconds = measure_seconds(product.launch)
    return f"{product.check(1 + REPEATS)}, {2 * side**3 / seconds / 1e12:.0f} TFLOP/s at a side of {side}"


def try_graph() -> str:
    if not HAS_GPU:
        return "not run"
    pairs = 100
    driver = Library("libcuda.so.1")
    with torch.cuda.stream(torch.cuda.Stream()):
        tile = TileProduct(compile_kernel())
        product = SummedProduct(256)
        # cuBLASLt loads its kernel at the first call, which a graph cannot record.
        product.launch()
        driver.call("cuStreamBeginCapture_v2", find_stream(), CAPTURE_THREAD_LOCAL)
        for _ in range(pairs):
            tile.launch()
            product.launch()
        graph = c_void_p()
        driver.call("cuStreamEndCapture", find_stream(), byref(graph))
        replay = driver.create("cuGraphInstantiateWithFlags", graph, c_uint64(0))

        # A replay must read the buffers as they are then.
        tile.a.normal_()
        product.c.zero_()
        seconds = measure_seconds(lambda: driver.call("cuGraphLaunch", replay, find_stream()))
        tile.check()
        return f"{product.check(pairs * (1 + REPEATS))}, {seconds / (2 * pairs) * 1e6:.1f} µs a launch"


def sum_as_rank(rank: int, folder: str) -> None:
    # NCCL refuses two ranks on one card, unless it takes them for two machines. They then talk through sockets.
    os.environ.update(NCCL_HOSTID=f"rank-{rank}", NCCL_SOCKET_IFNAME="lo", GLOO_SOCKET_IFNAME="lo")
    dist.init_process_group("nccl" if HAS_GPU else "gloo", f"file://{folder}/store", rank=rank, world_size=2)
    numbers = torch.full((1 << 24,), rank + 1.0, device=DEVICE)
    dist.all_reduce(numbers)
    if not numbers.eq(3).all():
        raise RuntimeError("the ranks' sum is wrong")
    dist.destroy_process_group()


def try_two_ranks() -> str:
    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.spawn(sum_as_rank, (folder,), nprocs=2)
    return f"they summed 64 MiB with {f'NCCL {torch.cuda.nccl.version()}' if HAS_GPU else 'Gloo'}"


def main() -> None:
    print(f"{torch.cuda.get_device_name() if HAS_GPU else 'no GPU'}, torch {torch.__version__}")
    checks = {"NVRTC": try_nvrtc, "cuBLASLt": try_cublaslt, "CUDA graph": try_graph, "two ranks": try_two_ranks}
    failures = 0
    for name, check in checks.items():
        try:
            print(f"{name}: {check()}")
        except Exception:  # noqa: BLE001 - the other checks go on
            print(f"{name} FAILED: {traceback.format_exc()}")
            failures += 1
    sys.exit(failures)


if __name__ == "__main__":
    main()
