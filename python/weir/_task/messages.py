"""The JSON messages that Python processes exchange with Weir over pipes. docs/reference/plugins.md describes the protocols.

At run time, each message is a plain dictionary. Each section names the Go code of the other side; change both together.
A request that is dispatched to a handler by its verb is declared without that field.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypedDict

if TYPE_CHECKING:
    from typing_extensions import NotRequired

# All protocols: internal/plugin/protocol.go.


class Request(TypedDict):
    verb: str


class Empty(TypedDict):
    """A request without arguments, or a response that only reports success."""


class Failure(TypedDict):
    error: str
    traceback: NotRequired[str]
    refused: NotRequired[bool]  # The request is at fault, not the model.
    record: NotRequired[int]  # the index of the record that caused the error


class Region(TypedDict):
    """A range of this process's shared memory, or of the worker's if `shared` or `read_only` is set."""

    offset: int
    bytes: int
    shared: NotRequired[bool]
    read_only: NotRequired[bool]


class Tensor(Region):
    datatype: str
    shape: Sequence[int]


class TensorShape(TypedDict):
    name: str
    shape: Sequence[int]


class ByteCount(TypedDict, total=False):
    bytes: int


# Building and describing a module: inference/program/describe.go.


class Label(TypedDict):
    name: str
    classes: int
    weight: float


class RawColumn(TypedDict):
    name: str
    kind: str


class Sample(TypedDict):
    """The first records of the training data."""

    records: int
    limit: NotRequired[int]
    micro_batch: NotRequired[int]  # the limit for a pipeline
    features: NotRequired[list[float]]
    labels: NotRequired[list[int]]
    targets: NotRequired[list[float]]
    missing: NotRequired[list[int]]  # the indexes of the targets that are NaN
    raw: NotRequired[list[str]]  # in Base64


class BaseRegion(TypedDict):
    """The place of the frozen tensors: a file, or else a region of the shared memory."""

    offset: int
    bytes: int
    path: NotRequired[str]


class FrozenRequest(TypedDict):
    capacity: int
    subclasses: bool


class Towers(TypedDict):
    item_features: int


class Data(TypedDict):
    """The fields of a `DescribeRequest` that are needed to decode its sample."""

    features: int
    classes: int
    raw: NotRequired[list[RawColumn]]
    sample: NotRequired[Sample]  # absent for a process that only predicts


_Class = TypedDict("_Class", {"class": str})  # A keyword cannot be a field in a class statement.


class DescribeRequest(_Class, Data):
    """The verbs "build" and "describe"."""

    outputs: int
    columns: list[str] | None
    label: str
    seed: int
    threads: int
    arguments: NotRequired[dict[str, object]]
    base: NotRequired[BaseRegion]
    device: NotRequired[str]
    keeps_tf32: NotRequired[bool]
    scaled: NotRequired[bool]  # whether normalization changes any feature
    towers: NotRequired[Towers]
    processing: NotRequired[bool]
    batches: NotRequired[bool]
    labels: NotRequired[list[Label]]
    groups: NotRequired[bool]
    unlabeled: NotRequired[bool]
    pipeline_shards: NotRequired[int]
    shared_weights: NotRequired[bool]  # whether a pipeline may have ties and a base
    separate_tables: NotRequired[bool]  # whether an embedding has a weight to initialize and to freeze
    hidden: NotRequired[bool]
    new_job: NotRequired[bool]  # whether training has yet to begin, so that the module's mistakes are errors
    limit: NotRequired[int]
    start: NotRequired[int]  # where to write the initial values
    findings: NotRequired[dict[str, Any]]  # from the description of another process; Go does not read them


class Size(TypedDict):
    """The size of a module's parameters, in bytes."""

    trained: int
    largest: NotRequired[int]
    frozen: NotRequired[int]
    stage: NotRequired[int]
    borrowed: NotRequired[int]
    has_stages: NotRequired[bool]


class BuildResponse(TypedDict):
    size: Size
    too_large: bool


class Tie(TypedDict):
    stage: int
    tensor: int


class Initializer(TypedDict):
    distribution: str
    mean: float
    scale: float


class Embedding(TypedDict):
    name: str
    category: str
    dimension: int
    length: int | None
    frozen: NotRequired[bool]
    initializer: NotRequired[Initializer]


class Processing(TypedDict):
    prepares: bool
    files: dict[str, str]


class HiddenState(TypedDict, total=False):
    constants: dict[str, list[float]]
    changed: list[str]
    first_call: str
    draws: bool
    half: bool


class Description(TypedDict):
    """The response to "describe". Most fields are those of Go's model.Layout."""

    tensors: list[TensorShape]
    embeddings: list[Embedding]
    numerics: str
    repeatable: bool
    notes: list[str]
    hidden: HiddenState | None
    averages: NotRequired[int]
    unshared: NotRequired[int]
    processing: NotRequired[Processing | None]
    groups: NotRequired[bool]
    findings: NotRequired[dict[str, Any] | None]
    stages: NotRequired[list[int]]
    ties: NotRequired[list[Tie]]
    frozen_bytes: NotRequired[list[int]]
    item_embeddings: NotRequired[list[str]]
    vector: NotRequired[int]


class ProbeResponse(TypedDict):
    probe: Mapping[str, str | int] | None


class ShareRequest(TypedDict, total=False):
    path: str
    socket: int  # in place of the path: the descriptor on which a writable and a read-only file arrive


class ReleaseRequest(TypedDict):
    parameters: Region | None


# Outputs and gradients: inference/program/gradient.go.


class BatchRequest(TypedDict):
    parameters: Region
    result: Region  # where to write the outputs or the gradient
    inputs: list[Tensor]
    raw: NotRequired[Region]


class Loan(TypedDict):
    """A tensor that a stage shares with an earlier one, and the place for the stage's part of its gradient."""

    values: Region
    gradient: NotRequired[Region]


class OutputsRequest(BatchRequest):
    loans: NotRequired[list[Loan]]
    stage: NotRequired[int]
    after_training: NotRequired[bool]


class GradientRequest(BatchRequest):
    """The verb "gradient" without its last fields, the step and the seed, which are parsed separately."""

    target: Tensor
    weights: NotRequired[Tensor]
    groups: NotRequired[Tensor]
    input_gradients: NotRequired[list[Region | None]]
    micro_batch: NotRequired[int]
    early: NotRequired[bool]  # whether to send interim responses


class GradientResponse(TypedDict, total=False):
    loss: float | str  # a string if it is not finite
    reason: str  # why the loss is not finite
    tokens: int
    absent: list[int]  # the tensors without a gradient
    copying: float  # the seconds that copies of parameters and gradients have taken since the last report
    final: list[int]  # in an interim response, the tensors whose gradient is complete
    seconds: list[float]  # the time of each stage of a pipeline
    unused_loans: list[int]  # the ties of a pipeline whose stage has no gradient


class StoredGradientRequest(GradientRequest):
    """A request in the snapshot of 'weir run debug --at', with the fields that the protocol otherwise reads separately."""

    seed: int
    step: NotRequired[int]


# Pipelines: inference/program/pipeline.go.

_Pass = TypedDict("_Pass", {"pass": int})


class InitialRequest(TypedDict):
    result: Region
    stage: NotRequired[int]


class BeginRequest(_Pass, GradientRequest):
    first_stage: int
    end_stage: int
    guest: NotRequired[bool]  # whether the process computes all shards in turn
    micro_batch_ends: list[int]
    loans: NotRequired[list[Loan]]
    seed: int


class PassRequest(_Pass):
    """The verbs "forward", "backward" and "end"."""

    micro_batch: int
    received: NotRequired[Region]
    send_at: NotRequired[int]


# Retrieval models: inference/program/towers.go.


class TowerRequest(TypedDict):
    name: str


class TowerInputs(TypedDict):
    inputs: list[Tensor]
    input_gradients: NotRequired[list[Region | None]]


class PairRequest(TypedDict):
    """The verb "gradient" for a module with two towers."""

    parameters: Region
    result: Region
    query: TowerInputs
    item: TowerInputs
    offsets: Tensor
    positives: Tensor
    softmax: bool
    candidates: NotRequired[Tensor]
    weights: NotRequired[Tensor]


# State that a model does not store: inference/program/unsaved.go.


class UnsavedRequest(TypedDict):
    differs: bool


class ResetsRequest(TypedDict):
    parameters: Region


class UnsavedResponse(TypedDict, total=False):
    """The response to "unsaved" and "resets"."""

    continues: bool
    names: list[str]


# The fork server: internal/plugin/fork_linux.go.


class ForkRequest(TypedDict, total=False):
    """The first request of a connection starts a process. Later ones have only a signal for it."""

    folder: str
    environment: list[str]
    group: int
    user: int
    sandbox: int
    signal: int


class ForkResponse(TypedDict, total=False):
    pid: int
    how: str  # how the process has ended


# Imported models: inference/imported/process.go.


class RuntimeRequest(Request, total=False):
    """The verb "load" has a folder and settings, and "run" has the other fields."""

    folder: str
    settings: dict[str, str]
    inputs: list[Tensor]
    private: bool


class Port(TypedDict):
    """An input or output of a model."""

    name: str
    datatype: str
    shape: NotRequired[list[int]]
    kind: NotRequired[str]
    optional: NotRequired[bool]


class LoadResponse(TypedDict, total=False):
    inputs: list[Port]
    outputs: list[Port]
    classes: list[str]
    records: int
    settings: dict[str, str]
    verification: dict[str, Any]
    modules: list[str]
    notes: list[str]
    warnings: list[str]
    defects: list[str]


class RunResponse(TypedDict):
    outputs: list[Tensor]


# Custom training loops, in which Python sends the requests: worker/script.go.


class Range(TypedDict):
    first: int
    count: int


class Control(TypedDict):
    """Go's optim.Control."""

    absent: list[int]
    groups: NotRequired[list[dict[str, Any]]]
    group_of: NotRequired[list[int]]
    writes: NotRequired[list[Range]]
    summed: NotRequired[Range]


class JoinRequest(TypedDict):
    verb: Literal["join"]
    tensors: list[TensorShape]
    optimizer: Mapping[str, object]
    steps: int
    averages: int
    numerics: str
    probe: Mapping[str, str | int] | None
    reserved: int
    values: Region
    gradient: Region
    shares: bool
    restores: bool
    chooses_gpu: bool


class ExtendRequest(TypedDict):
    verb: Literal["extend"]
    steps: int


class RestoreRequest(TypedDict):
    verb: Literal["restore"]
    open: list[str]
    busy: list[str]


class StepRequest(TypedDict):
    verb: Literal["step"]
    records: float
    loss: float | None
    control: Control | None
    loading: float
    indices: NotRequired[Sequence[int]]
    notes: NotRequired[Sequence[str]]
    nondeterministic: NotRequired[bool]
    gpu_usage: NotRequired[float]


class LentBuffers(TypedDict, total=False):
    """The offsets of the worker's own vectors in a file."""

    path: str
    file: int  # distinguishes files that have had the same path
    values: int
    gradient: int


class LoopResponse(TypedDict):
    version: int
    stop: NotRequired[int]
    shared: NotRequired[LentBuffers]
    again: NotRequired[bool]
    error: NotRequired[str]
