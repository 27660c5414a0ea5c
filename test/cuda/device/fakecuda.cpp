// Gives PyTorch's CPU build the devices cuda:0 and up. Their tensors have the real dispatch key, so autograd, autocast and
// Module.to treat them as on a GPU. The CPU's kernels compute, with a random generator for each device.
#include <ATen/CPUGeneratorImpl.h>
#include <ATen/EmptyTensor.h>
#include <ATen/core/dispatch/Dispatcher.h>
#include <ATen/detail/CUDAHooksInterface.h>
#include <ATen/ops/empty.h>
#include <ATen/ops/empty_like.h>
#include <ATen/ops/from_blob.h>
#include <c10/core/CPUAllocator.h>
#include <c10/core/impl/alloc_cpu.h>
#include <torch/library.h>

using at::Tensor, c10::Device, c10::DeviceIndex, c10::IValue, c10::Stream, std::optional;

static thread_local DeviceIndex current;
static std::vector<at::Generator> generators;

// The interface of sitecustomize.py.
extern "C" {
int fake_count = 1;                                // devices
std::atomic<long> fake_uploaded, fake_downloaded;  // bytes transferred
std::atomic<long> fake_allocated, fake_peak;       // bytes in use on the devices, now and at most
std::atomic<long> fake_pinned;                     // bytes of pinned memory ever allocated
std::atomic<long> fake_waits;                      // operations in which the host would wait for a GPU

// Makes a device the current one, unless index is negative, and returns the previous one.
int fake_exchange_device(int index) { return index < 0 ? current : std::exchange(current, index); }
}

// Guard tracks the current device. Every operation is synchronous, so streams and events do nothing.
struct Guard final : c10::impl::DeviceGuardImplInterface {
  c10::DeviceType type() const override { return at::kCUDA; }
  DeviceIndex deviceCount() const noexcept override { return fake_count; }
  Device getDevice() const override { return {at::kCUDA, current}; }
  void uncheckedSetDevice(Device device) const noexcept override { fake_exchange_device(device.index()); }
  void setDevice(Device device) const override {
    TORCH_CHECK(device.index() < fake_count, "invalid device ordinal");
    uncheckedSetDevice(device);
  }
  Device exchangeDevice(Device device) const override {
    auto previous = getDevice();
    setDevice(device);
    return previous;
  }
  Stream getStream(Device device) const override { return Stream(Stream::DEFAULT, device); }
  Stream getDefaultStream(Device device) const override { return getStream(device); }
  Stream exchangeStream(Stream stream) const override { return stream; }
  void record(void**, const Stream&, DeviceIndex, c10::EventFlag) const override {}
  void block(void*, const Stream&) const override {}
  void synchronizeStream(const Stream&) const override {}
};
C10_REGISTER_GUARD_IMPL(CUDA, Guard)

struct DeviceMemory final : c10::Allocator {
  c10::DataPtr allocate(size_t size) override {
    fake_allocated += size;
    fake_peak = std::max<long>(fake_peak, fake_allocated);
    auto release = [size](void* data) {
      fake_allocated -= size;
      c10::free_cpu(data);
    };
    return c10::InefficientStdFunctionContext::makeDataPtr(c10::alloc_cpu(size), release, Device(at::kCUDA, current));
  }
  void copy_data(void* target, const void* source, size_t size) const override { memcpy(target, source, size); }
};
static DeviceMemory memory;
REGISTER_ALLOCATOR(at::kCUDA, &memory)

struct PinnedMemory final : c10::Allocator {
  c10::DataPtr allocate(size_t size) override {
    fake_pinned += size;
    return c10::GetDefaultCPUAllocator()->allocate(size);
  }
  void copy_data(void* target, const void* source, size_t size) const override { memcpy(target, source, size); }
};
static PinnedMemory pinned;

namespace at {
struct CUDAHooks : CUDAHooksInterface {
  CUDAHooks(CUDAHooksArgs) {}
  void init() const override {}
  bool isBuilt() const override { return true; }
  bool isAvailable() const override { return true; }
  bool hasCUDA() const override { return true; }
  bool hasPrimaryContext(DeviceIndex) const override { return true; }
  DeviceIndex deviceCount() const override { return fake_count; }
  Allocator* getPinnedMemoryAllocator() const override { return &pinned; }
};
REGISTER_CUDA_HOOKS(CUDAHooks);
}  // namespace at

// Returns a CPU tensor that shares the memory of a tensor.
static Tensor host_view(const Tensor& tensor) {
  if (!tensor.defined() || !tensor.is_cuda()) return tensor;
  auto options = tensor.options().device(at::kCPU);
  if (tensor.numel() == 0) return at::empty(tensor.sizes(), options);
  return at::from_blob(tensor.data_ptr(), tensor.sizes(), tensor.strides(), options);
}

// Replaces each tensor in an argument or a result.
static IValue map_tensors(const IValue& value, const std::function<Tensor(const Tensor&)>& replace) {
  if (value.isTensor() && value.toTensor().defined()) return replace(value.toTensor());
  if (!value.isList()) return value;
  auto list = value.toList().copy();
  for (size_t i = 0; i < list.size(); i++) list.set(i, map_tensors(list.get(i), replace));
  return list;
}

// Exchanges the states of the CPU's and a device's generators, so that a CPU kernel draws from the latter.
static void swap_generators(optional<Device> device) {
  auto& generator = generators.at(device && device->has_index() ? device->index() : current);
  auto host = at::detail::getDefaultCPUGenerator();
  auto state = host.get_state();
  host.set_state(generator.get_state());
  generator.set_state(state);
}

// Runs any operator with the CPU's kernel, on host views of its arguments.
static void compute(const c10::OperatorHandle& op, torch::jit::Stack* stack) {
  const auto& schema = op.schema();
  const auto name = schema.name().substr(strlen("aten::"));
  const c10::DispatchKeySet cpu(c10::DispatchKey::CPU);
  const auto* alias = schema.returns().empty() ? nullptr : schema.returns()[0].alias_info();
  const bool only_metadata = (alias && !alias->isWrite()) || name == "resize_" || name == "set_" || name == "is_set_to";
  if (only_metadata) return op.redispatchBoxed(cpu, stack);
  if (name == "_local_scalar_dense" || name == "equal" || name == "nonzero") fake_waits++;

  optional<Device> device;
  std::vector<std::pair<Tensor, Tensor>> views;  // each host view with its original
  const size_t first = stack->size() - schema.arguments().size();
  for (size_t i = first; i < stack->size(); i++) {
    auto& argument = (*stack)[i];
    if (argument.isDevice()) {
      device = argument.toDevice();
      argument = Device(at::kCPU);
    }
    const bool is_index = argument.isOptionalTensorList();
    argument = map_tensors(argument, [&](const Tensor& tensor) {
      if (tensor.is_cpu() && (tensor.dim() == 0 || is_index)) return tensor;  // CUDA accepts these from the CPU too.
      TORCH_CHECK(!device || *device == tensor.device(), name, ": Expected all tensors to be on the same device, but found ", *device, " and ",
                  tensor.device());
      device = tensor.device();
      // The kernel of a loss enlarges its scalar output for a while, but a view cannot grow.
      const bool may_grow = schema.arguments()[i - first].is_out() && tensor.dim() == 0;
      return views.emplace_back(may_grow ? host_view(tensor).clone() : host_view(tensor), tensor).first;
    });
  }

  const bool is_random = op.hasTag(at::Tag::nondeterministic_seeded);
  if (is_random) swap_generators(device);
  op.redispatchBoxed(cpu, stack);
  if (is_random) swap_generators(device);

  for (size_t i = first; i < stack->size(); i++) {
    (*stack)[i] = map_tensors((*stack)[i], [&](const Tensor& result) {
      for (auto& [view, original] : views) {
        if (!view.is_same(result)) continue;
        // The operator wrote to an argument, or to a copy of it, which it may have resized.
        if (original.sizes() != result.sizes()) original.resize_(result.sizes());
        if (original.data_ptr() != result.data_ptr()) host_view(original).copy_(result);
        return original;
      }
      auto moved = at::empty_like(result, result.options().device(*device));
      host_view(moved).copy_(result);
      return moved;
    });
  }
}

static Tensor allocate_strided(c10::IntArrayRef size, c10::IntArrayRef stride, optional<at::ScalarType> type, optional<at::Layout>,
                               optional<Device> device, optional<bool>) {
  c10::OptionalDeviceGuard guard(device);
  return at::detail::empty_strided_generic(size, stride, &memory, c10::DispatchKeySet(c10::DispatchKey::CUDA), c10::dtype_or_default(type));
}

static Tensor allocate_dense(c10::IntArrayRef size, optional<at::ScalarType> type, optional<at::Layout>, optional<Device> device,
                             optional<bool>, optional<at::MemoryFormat> format) {
  c10::OptionalDeviceGuard guard(device);
  return at::detail::empty_generic(size, &memory, c10::DispatchKeySet(c10::DispatchKey::CUDA), c10::dtype_or_default(type), format);
}

static Tensor& transfer(Tensor& target, const Tensor& source, bool non_blocking) {
  if (target.is_cuda() != source.is_cuda()) {
    auto& counter = target.is_cuda() ? fake_uploaded : fake_downloaded;
    counter += target.nbytes();
    if (!non_blocking) fake_waits++;
  }
  host_view(target).copy_(host_view(source));
  return target;
}

TORCH_LIBRARY(fakecuda, library) {
  library.def("use(Generator? chosen) -> ()", [](optional<at::Generator> chosen) { generators.push_back(*chosen); });
}

TORCH_LIBRARY_IMPL(_, CUDA, library) { library.fallback(torch::CppFunction::makeFromBoxedFunction<compute>()); }

TORCH_LIBRARY_IMPL(aten, CUDA, library) {
  library.impl("empty_strided", allocate_strided);
  library.impl("empty.memory_format", allocate_dense);
  library.impl("copy_", transfer);
}
