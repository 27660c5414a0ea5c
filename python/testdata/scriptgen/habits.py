"""The habits of public training scripts, as fragments of code.

In a fragment, `$name` is a variable of the habit, which becomes a global, a local or an attribute. All fragments can use
`model`, `out`, `rank` and `SIZE`. In plain loops they can also use `optimizer` and `dataset`.
"""

from dataclasses import dataclass

LOOPS = ("steps", "epochs", "accelerate")
FRAMEWORKS = (*LOOPS, "trainer", "lightning")
SECRET_VARIABLE = "TRACKER_API_KEY"


@dataclass(frozen=True)
class Habit:
    """A way to keep state, which affects at least one output file."""

    name: str
    define: str = ""  # classes and functions, in the script or in a module
    setup: str = ""  # assigns all variables
    epoch_start: str = ""  # can use `epoch`
    batch: str = ""  # can replace `x` and `y`
    step: str = ""  # follows an update, and can use `step` and the loss `value`
    epoch_end: str = ""  # can use `epoch` and the validation `score`
    finish: str = ""
    result: str = ""  # an expression, which is saved as NAME.pt
    unsavable: str = ""  # a pattern for the path that the audit must name; empty if the habit must resume
    unless_installed: bool = False  # It must resume all the same if its definitions are the script's own.
    frameworks: tuple[str, ...] = FRAMEWORKS
    copies_model: bool = False  # FSDP2 does not allow that.
    per_parameter: bool = False  # The size applies to the number of the model's tensors.


_SCORES = [
    Habit(
        "best-score",
        setup="$best_score = float('inf')",
        epoch_end="""
            if score < $best_score:
                $best_score = score
                save(model.state_dict(), out / 'best-score.pt')
        """,
    ),
    Habit(
        "saver",
        define="""
            class CheckpointSaver:
                def __init__(self, directory, write):
                    self.directory = directory
                    self.write = write
                    self.compare = operator.lt
                    self.best_metric = None
                    self.files = []

                def save_checkpoint(self, model, epoch, metric):
                    path = os.path.join(self.directory, f'epoch-{epoch}.pt')
                    self.write(model.state_dict(), path)
                    self.files = sorted([*self.files, (metric, path)])
                    if len(self.files) > 2:
                        os.remove(self.files.pop()[1])
                    if self.best_metric is None or self.compare(metric, self.best_metric):
                        self.best_metric = metric
                        shutil.copyfile(path, os.path.join(self.directory, 'model-best.pt'))
        """,
        setup="$saver = CheckpointSaver(os.path.abspath(out), save)",
        epoch_end="$saver.save_checkpoint(model, epoch, score)",
    ),
    Habit(
        "priority-queue",
        setup="$ranking = queue.PriorityQueue()",
        epoch_end="$ranking.put((score, epoch))",
        result="$ranking.get()",
    ),
    Habit(
        "best-copy",
        setup="$best_model, $best_loss = None, float('inf')",
        epoch_end="""
            if score < $best_loss:
                $best_model, $best_loss = copy.deepcopy(model), score
        """,
        result="$best_model and $best_model.state_dict()",
        copies_model=True,
    ),
    Habit(
        "best-weights",
        setup="$best_weights, $lowest = copy.deepcopy(model.state_dict()), float('inf')",
        epoch_end="""
            if score < $lowest:
                $best_weights, $lowest = copy.deepcopy(model.state_dict()), score
        """,
        result="$best_weights",
        per_parameter=True,
    ),
    Habit(
        "meters",
        define="""
            class AverageMeter:
                def __init__(self):
                    self.total = 0.0
                    self.count = 0

                def update(self, value):
                    self.total += value
                    self.count += 1
        """,
        setup="""
            $meters, $means = {}, []
            $plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=0)
        """,
        epoch_start="$meters = {}",
        step="$meters.setdefault('loss', AverageMeter()).update(value)",
        epoch_end="""
            $means.append(mean_of_ranks($meters['loss'].total / $meters['loss'].count))
            $plateau.step($means[-1])
        """,
        result="$means",
        frameworks=LOOPS,
    ),
    Habit(
        "metric-logger",
        define="""
            class SmoothedValue:
                def __init__(self):
                    self.window = collections.deque(maxlen=20)
                    self.total = 0.0

            class MetricLogger:
                def __init__(self):
                    self.meters = collections.defaultdict(SmoothedValue)

                def __getattr__(self, name):
                    if name in self.meters:
                        return self.meters[name]
                    raise AttributeError(name)

                def update(self, **values):
                    for name, value in values.items():
                        self.meters[name].window.append(value)
                        self.meters[name].total += value
        """,
        setup="$metric_logger = MetricLogger()",
        step="$metric_logger.update(loss=value)",
        result="[$metric_logger.loss.total, list($metric_logger.loss.window)]",
    ),
    Habit(
        "nested-defaultdict",
        setup="$history = collections.defaultdict(lambda: collections.defaultdict(list))",
        step="$history['train'][step % 3].append(value)",
        result="dict($history['train'])",
    ),
    Habit(
        "counter-and-set",
        setup="$counts, $visited = collections.Counter(range(SIZE)), set()",
        step="""
            $counts[step * 37 % SIZE] += 1
            $visited.add((step, round(value, 2)))
        """,
        result="[$counts.most_common(), sorted($visited)]",
    ),
    Habit(
        "torchmetrics",
        setup="$running_mean, $all_losses = torchmetrics.MeanMetric(), torchmetrics.CatMetric()",
        step="""
            $running_mean.update(value)
            $all_losses.update(value)
        """,
        result="[$running_mean.compute(), $all_losses.compute()]",
    ),
    Habit(
        "dataframe",
        setup="$table = pd.DataFrame({'loss': np.zeros(SIZE), 'split': 'train'})",
        step="$table.loc[step * 37 % SIZE, 'loss'] += value",
        epoch_end="$table.loc[len($table)] = [score, 'validation']",
        finish="$table.to_csv(out / 'table.csv')",
    ),
]

_WEIGHTS = [
    Habit(
        "ema-dict",
        setup="$shadow = {name: p.detach().clone() for name, p in model.named_parameters()}",
        step="""
            for name, p in model.named_parameters():
                $shadow[name].mul_(0.9).add_(p.detach(), alpha=0.1)
        """,
        result="$shadow",
        per_parameter=True,
    ),
    Habit(
        "ema-list",
        define="""
            class MovingAverage:
                def __init__(self, parameters):
                    self.averages = [p.detach().clone() for p in parameters]
                    self.updates = 0

                def update(self, parameters):
                    self.updates += 1
                    decay = (1 + self.updates) / (10 + self.updates)
                    for average, p in zip(self.averages, parameters):
                        average.data.sub_((1 - decay) * (average - p.detach()))
        """,
        setup="$ema = MovingAverage(model.parameters())",
        step="$ema.update(model.parameters())",
        result="$ema.averages",
        per_parameter=True,
    ),
    Habit(
        "ema-module",
        define="""
            class ModelEma:
                def __init__(self, model):
                    self.module = copy.deepcopy(model).eval().requires_grad_(False)

                def update(self, model):
                    for average, p in zip(self.module.parameters(), model.parameters()):
                        average.data.lerp_(p.data, 0.1)
        """,
        setup="$model_ema = ModelEma(model)",
        step="$model_ema.update(model)",
        result="$model_ema.module.state_dict()",
        copies_model=True,
        per_parameter=True,
    ),
    Habit(
        "keyed-by-parameter",
        setup="$importance = {}",
        step="""
            for p in model.parameters():
                $importance[p] = p.detach().abs() + $importance.get(p, 0)
        """,
        result="[$importance[p] for p in model.parameters()]",
        per_parameter=True,
    ),
    Habit(
        "swa",
        setup="$averaged = torch.optim.swa_utils.AveragedModel(model).requires_grad_(False)",
        epoch_end="$averaged.update_parameters(model)",
        result="$averaged.state_dict()",
        copies_model=True,
    ),
    Habit(
        "teacher",
        setup="$teacher = None",
        epoch_start="$teacher = copy.deepcopy(model).eval().requires_grad_(False)",
        batch="y = 0.8 * y + 0.2 * $teacher(x)",
        copies_model=True,
    ),
    Habit(
        "two-optimizers",
        setup="""
            $critic = torch.nn.Linear(4, 1)
            $critic_optimizer = torch.optim.RMSprop($critic.parameters())
        """,
        step="""
            $critic_optimizer.zero_grad()
            ($critic(x) - value).square().mean().backward()
            $critic_optimizer.step()
        """,
        result="$critic.state_dict()",
        frameworks=LOOPS,
    ),
    Habit(
        "private-attribute",
        setup="model._seen = 0",
        batch="""
            model._seen += 1
            y = y * 0.5 if model._seen > 27 else y
        """,
        result="model._seen",
    ),
    Habit(
        "wrapper-attribute",
        setup="""
            $wrapper = torch.nn.DataParallel(torch.nn.Identity())
            $wrapper._calls = 0
        """,
        batch="""
            $wrapper._calls += 1
            y = y * 0.5 if $wrapper._calls > 27 else y
        """,
        result="$wrapper._calls",
    ),
    Habit(
        "lazy-attribute",
        define="""
            class Centering(torch.nn.Module):
                def __init__(self):
                    super().__init__()
                    self.register_buffer('calls', torch.zeros(()), persistent=False)

                def forward(self, x):
                    self.calls += 1
                    self._center = 0.9 * getattr(self, '_center', 0) + 0.1 * x.mean(0)
                    return x - self._center
        """,
        setup="$centering = Centering()",
        batch="x = $centering(x)",
        result="$centering.calls",
    ),
    Habit(
        "forward-hook",
        define="""
            def record_activations(layer):
                norms = []
                layer.register_forward_hook(lambda module, inputs, output: norms.append(output.norm().item()))
                return lambda: norms
        """,
        setup="$activations = record_activations(model.head)",
        result="$activations()",
    ),
]

_OBJECTS = [
    Habit(
        "closure",
        define="""
            def make_smoother():
                average = 0.0

                def smooth(value):
                    nonlocal average
                    average = 0.9 * average + 0.1 * value
                    return average

                return smooth
        """,
        setup="$smooth = make_smoother()",
        step="$smooth(value)",
        result="$smooth(0)",
    ),
    Habit(
        "partial",
        setup="$push = functools.partial(heapq.heappush, [])",
        step="$push((value, step))",
        result="$push.args[0]",
    ),
    Habit(
        "function-state",
        define="""
            def remember(value, seen=[]):
                remember.calls = getattr(remember, 'calls', 0) + 1
                seen.append(value)
                return remember.calls, seen
        """,
        step="remember(value)",
        result="remember(0)",
        unsavable="remember",
        unless_installed=True,
    ),
    Habit(
        "class-attribute",
        define="""
            class Statistics:
                total = 0.0

                @classmethod
                def add(cls, value):
                    cls.total += value
        """,
        step="Statistics.add(value)",
        result="Statistics.total",
        unsavable="Statistics",
        unless_installed=True,
    ),
    Habit(
        "module-global",
        define="""
            _iteration = 0
            _since_beginning = {}

            def tick(value):
                global _iteration
                _iteration += 1
                _since_beginning[_iteration] = value
                return _since_beginning
        """,
        step="tick(value)",
        result="tick(0)",
        unsavable="trainkit._",
        unless_installed=True,
    ),
    Habit(
        "slots",
        define="""
            class Bucket:
                __slots__ = ('total', 'last')

                def __init__(self):
                    self.total = 0.0
        """,
        setup="$buckets = [Bucket() for _ in range(SIZE)]",
        step="""
            $buckets[step * 37 % SIZE].total += value
            $buckets[step * 37 % SIZE].last = step
        """,
        result="[(bucket.total, getattr(bucket, 'last', None)) for bucket in $buckets]",
    ),
    Habit(
        "dataclass",
        define="""
            class Phase(enum.Enum):
                WARMUP = 1
                MAIN = 2

            @dataclasses.dataclass(frozen=True)
            class Progress:
                tokens: int = 0
                phase: Phase = Phase.WARMUP
        """,
        setup="$progress = Progress()",
        step="$progress = Progress($progress.tokens + 16, Phase.MAIN if step == 2 else $progress.phase)",
        result="[$progress.tokens, $progress.phase is Phase.MAIN]",
    ),
    Habit(
        "namespace",
        setup="$options = argparse.Namespace(noise=0.5, device=torch.device('cpu'), output=str(out))",
        batch="x = x + $options.noise * torch.randn_like(x)",
        epoch_end="$options.noise *= 0.5",
    ),
    Habit(
        "attribute-dict",
        define="""
            class EasyDict(dict):
                __getattr__ = dict.get
                __setattr__ = dict.__setitem__
        """,
        setup="$totals = EasyDict(train=EasyDict(loss=0.0))",
        step="$totals.train.loss += value",
        result="$totals.train.loss",
    ),
    Habit(
        "partial-state-dict",
        define="""
            class Annealer:
                def __init__(self):
                    self.steps = 0
                    self.total = 0.0

                def state_dict(self):
                    return {'steps': self.steps}

                def load_state_dict(self, state):
                    self.steps = state['steps']
        """,
        setup="$annealer = Annealer()",
        step="""
            $annealer.steps += 1
            $annealer.total += value
        """,
        result="$annealer.total / $annealer.steps",
    ),
    Habit(
        "aliases",
        setup="""
            $curve = []
            $report = {'curve': $curve}
        """,
        step="$curve.append(value)",
        result="$report",
    ),
    Habit(
        "views",
        setup="""
            $flat = torch.zeros(2 * SIZE)
            $half, $array = $flat[SIZE:], $flat.numpy()
        """,
        step="""
            $half[step % SIZE] += value
            $array[step % SIZE] += 1
        """,
        result="$flat",
    ),
    Habit(
        "cycle",
        define="""
            class Node:
                def __init__(self, parent=None):
                    self.parent = parent
                    self.children = []
                    self.visits = 0

                def expand(self):
                    self.children.append(Node(self))
                    node = self
                    while node:
                        node.visits += 1
                        node = node.parent
                    return self.children[-1]
        """,
        setup="$root = $leaf = Node()",
        step="$leaf = $leaf.expand()",
        result="[$root.visits, len($root.children)]",
    ),
    Habit("permutation", setup="$order = torch.arange(4096)", step="$order[:50] = $order[:50].roll(1)", result="$order"),
    Habit(
        "memory-bank",
        setup="$bank = np.zeros((SIZE, 3300), dtype=np.float32)  # above 64 MiB at the largest size",
        step="$bank[step * 37 % SIZE, step] += value",
        result="$bank.sum(axis=1)",
    ),
    Habit(
        "lru-cache",
        define="""
            @functools.lru_cache(maxsize=None)
            def get_series(name):
                return []
        """,
        step="get_series('loss').append(value)",
        result="get_series('loss')",
        unsavable="get_series",
    ),
    Habit(
        "sqlite",
        setup="""
            $database = sqlite3.connect(':memory:')
            $database.execute('create table losses (loss real)')
        """,
        step="$database.execute('insert into losses values (?)', [value])",
        result="$database.execute('select * from losses').fetchall()",
        unsavable="database",
    ),
]

_DATA = [
    Habit(
        "replay-buffer",
        define="""
            class Transition(typing.NamedTuple):
                state: object
                reward: float

            class ReplayMemory:
                def __init__(self, capacity):
                    self.memory = collections.deque((Transition(np.zeros(4), 0.0) for _ in range(capacity)), capacity)

                def exchange(self, state, reward):
                    self.memory.append(Transition(state, reward))
                    return random.choice(self.memory).reward
        """,
        setup="$replay = ReplayMemory(SIZE)",
        batch="y = y + 0.1 * $replay.exchange(x[0].numpy().copy(), y[0].item())",
        result="[transition.reward for transition in $replay.memory]",
    ),
    Habit(
        "simulator",
        define="""
            class Environment:
                def __init__(self, seed):
                    self._np_random = np.random.default_rng(seed)
                    self.position = np.zeros(2)

            class VectorEnvironment:
                def __init__(self, count):
                    self.envs = [Environment(seed) for seed in range(count)]

                def step(self):
                    for env in self.envs:
                        env.position += env._np_random.normal(size=2)
                    return float(np.mean([env.position for env in self.envs]))
        """,
        setup="$world = VectorEnvironment(min(SIZE, 320))",
        batch="y = y + 0.1 * $world.step()",
    ),
    Habit(
        "own-generators",
        define="""
            class Previewer:
                def __init__(self):
                    self.python = random.Random(1)
                    self.numpy = np.random.RandomState(2)
                    self.torch = torch.Generator().manual_seed(3)

                def draw(self):
                    return [self.python.random(), self.numpy.randn(), torch.rand(1, generator=self.torch)]
        """,
        setup="$previewer = Previewer()",
        epoch_end="save($previewer.draw(), out / f'preview-{epoch}.pt')",
    ),
    Habit(
        "records",
        setup="$examples = [{'id': i, 'weight': 1.0} for i in range(SIZE)]",
        step="$examples[step * 37 % SIZE]['weight'] += value",
        result="$examples",
    ),
    Habit("shuffled-list", setup="$shards = list(range(SIZE))", epoch_start="random.shuffle($shards)", result="$shards"),
    Habit("curriculum", epoch_end="dataset.difficulty += score", result="dataset.difficulty", frameworks=LOOPS),
    Habit(
        "prefetch",
        define="""
            def endless():
                for position in itertools.count():
                    yield torch.full((4,), position / 100)
        """,
        setup="""
            $stream = endless()
            $ahead = next($stream)
        """,
        batch="""
            x = x + $ahead
            $ahead = next($stream)
        """,
        unsavable="stream",
    ),
    Habit(
        "list-iterator",
        setup="$prompts = iter(['a', 'b', 'c', 'd', 'e', 'f', 'g'])",
        epoch_end="(out / f'prompt-{epoch}.txt').write_text(next($prompts))",
        unsavable="prompts",
    ),
    Habit(
        "input-file",
        setup="""
            (out / 'corpus.txt').write_text(os.linesep.join(map(str, range(100))))
            $corpus = open(out / 'corpus.txt')
        """,
        epoch_end="(out / f'line-{epoch}.txt').write_text($corpus.readline())",
        unsavable="corpus",
    ),
]

_EDGES = [
    Habit(
        "native-simulator",
        setup="$engine = hashlib.shake_128()",
        step="$engine.update(b'act')",
        result="$engine.hexdigest(8)",
        unsavable="engine",
    ),
    Habit("picklable-native", setup="$bits = np.random.PCG64(1)", step="$bits.random_raw()", result="$bits.random_raw()", unsavable="bits"),
    Habit(
        "child-simulator",
        define="""
            def simulate(pipe):
                for tick in itertools.count():
                    pipe.recv()
                    pipe.send(tick)
        """,
        setup="""
            $pipe, other_end = multiprocessing.Pipe()
            $child = multiprocessing.get_context('fork').Process(target=simulate, args=(other_end,), daemon=True)
            $child.start()
        """,
        step="""
            $pipe.send('act')
            $pipe.recv()
        """,
        finish="$pipe.send('act')",
        result="$pipe.recv()",
        unsavable="pipe|child",
    ),
    Habit(
        "constant-natives",
        setup="$pattern, $layout, $kind = re.compile('a+'), struct.Struct('<f'), np.dtype('f4')",
        step="$layout.pack(value), $pattern.match('aa'), np.zeros(1, $kind)",
    ),
    Habit(
        "class-without-module",
        setup="$wrapper_kind = eval('type(\"Wrapper\", (), {})', {})\n$wrapped = $wrapper_kind()",
        step="$wrapped.last = step",
        result="$wrapped.last",
    ),
    Habit(
        "new-logger",
        define="""
            class Printer:
                def __init__(self, file):
                    self.file = file

            class Agent:
                def __init__(self):
                    self.steps = 0

                def learn(self):
                    self.printer = Printer(sys.stdout)
                    self.steps += 1
        """,
        setup="$agent = Agent()",
        step="$agent.learn()",
        result="$agent.steps",
    ),
    Habit("count-operations", setup="torch.nn.Linear(4, 1, device='meta')(torch.empty(2, 4, device='meta')).sum().backward()"),
    Habit(
        "saliency",
        setup="$saliency = []",
        step="""
            probe = x.clone().requires_grad_()
            (0.01 * model(probe).sum()).backward()
            $saliency.append(probe.grad.abs().sum().item())
        """,
        result="$saliency",
        frameworks=LOOPS,
    ),
    Habit(
        "cast-parameter",
        setup="$frozen = torch.nn.Linear(4, 4).requires_grad_(False)",
        batch="""
            $frozen.bias.data = $frozen.bias.data.bfloat16()
            x = x + $frozen.bias
        """,
        result="$frozen.state_dict()",
    ),
    Habit(
        "large-values",
        setup="""
            $series, $seen = [0.5] * (100 * SIZE), set(range(14 * SIZE))  # at the largest size, above 4 MiB and 65,536 members
            $frame, $text = pd.DataFrame({'loss': np.zeros(14 * SIZE)}), 'ab' * (110 * SIZE)
            $labels = np.zeros(SIZE, dtype=object)
        """,
        step="""
            $series[step * 37 % SIZE] += value
            $seen.add(-step)
            $frame.loc[step * 37 % SIZE, 'loss'] = $labels[step * 37 % SIZE] = value
            $text = $text[1:] + str(step % 10)
        """,
        result="[sum($series), sum($seen), $frame['loss'].sum(), $text[-40:], sum($labels)]",
    ),
    Habit(
        "nested-state",
        setup="$visits = [[[0] for _ in range(22)] for _ in range(min(SIZE, 320))] + [[[0]] * 3]",
        step="$visits[step * 37 % len($visits)][step % 3][0] += 1",
        result="json.dumps($visits)",
    ),
    Habit(
        "deep-native",
        setup="$cells = [{'id': i, 'bits': np.random.PCG64(1) if i == 4 else None} for i in range(SIZE)]",
        step="$cells[4]['bits'].random_raw()",
        result="$cells[4]['bits'].random_raw()",
        unsavable="cells",
    ),
]

_LOGS = [
    Habit(
        "tqdm",
        setup="$bar = tqdm.tqdm(total=EPOCHS * STEPS_PER_EPOCH)",
        step="""
            $bar.update()
            $bar.set_postfix(loss=value)
        """,
        finish="$bar.close()",
    ),
    Habit(
        "logging",
        setup="""
            $train_log = logging.getLogger('train')
            $train_log.setLevel(logging.INFO)
            $train_log.addHandler(logging.FileHandler(out / 'train.log'))
            $train_log.handlers[0].setFormatter(logging.Formatter('%(asctime)s %(message)s'))
            $train_log.info('starting')
        """,
        epoch_start="$train_log.info('epoch %d', epoch)",
        step="$train_log.info('step %d: %f', step, value)",
    ),
    Habit(
        "csv",
        setup="""
            $csv_file = open(out / 'losses.csv', 'w', newline='')
            $rows = csv.DictWriter($csv_file, ['step', 'loss'])
            $rows.writeheader()
        """,
        step="$rows.writerow({'step': step, 'loss': value})",
        finish="$csv_file.close()",
    ),
    Habit(
        "tensorboard",
        setup="$writer = SummaryWriter(str(out / 'events'))",
        step="$writer.add_scalar('loss', value, step)",
        finish="$writer.close()",
    ),
    Habit(
        "timer",
        define="""
            class Timer:
                def __init__(self):
                    self.started = datetime.datetime.now()
                    self.last = time.perf_counter()
                    self.laps = []

                def lap(self):
                    now = time.perf_counter()
                    self.laps.append(now - self.last)
                    self.last = now
        """,
        setup="$timer, $epoch_began = Timer(), time.time()",
        epoch_start="$epoch_began = time.time()",
        step="$timer.lap()",
        epoch_end="print('the epoch took', time.time() - $epoch_began)",
        result="{'laps': len($timer.laps), 'seconds': sum($timer.laps)}",
    ),
    Habit(
        "dated-folder",
        setup="""
            $run_directory = out / datetime.datetime.now().strftime('run-%Y%m%d-%H%M%S-%f')
            $run_directory.mkdir()
            ($run_directory / 'settings.json').write_text(json.dumps({'size': SIZE}))
            $final_path = f'{$run_directory}/final.pt'
        """,
        epoch_end="save(model.state_dict(), $run_directory / f'{epoch}.pt')",
        finish="save(model.state_dict(), $final_path)",
    ),
    Habit(
        "background-writer",
        define="""
            def write_slowly(path, text):
                with open(path, 'w') as file:
                    time.sleep(0.1)
                    file.write(text)
        """,
        setup="$upload = None",
        epoch_end="""
            if $upload:
                $upload.join()
            $upload = threading.Thread(target=write_slowly, args=(out / f'milestone-{epoch}.txt', str(score)))
            $upload.start()
        """,
        finish="$upload.join()",
        unsavable="milestone|upload",
    ),
    Habit(
        "descriptor",
        define="""
            class RawLog:
                def __init__(self, path):
                    self.path = path
                    self.fd = None

                def write(self, text):
                    if self.fd is None:
                        self.fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
                    os.write(self.fd, text.encode())
        """,
        setup="$raw_log = RawLog(out / 'raw.txt')",
        step="$raw_log.write(f'{step} ')",
        unsavable="raw_log",
    ),
    Habit(
        "credential",
        define=f"""
            class TrackerClient:
                def __init__(self):
                    self.headers = dict()
                    self.sent = 0

                def send(self):
                    self.headers['Authorization'] = 'Bearer ' + os.environ.get('{SECRET_VARIABLE}', '')
                    self.sent += 1
        """,
        setup="$tracker = TrackerClient()",
        step="$tracker.send()",
        result="$tracker.sent",
        unsavable="tracker",
    ),
]

HABITS = {habit.name: habit for habit in [*_SCORES, *_WEIGHTS, *_OBJECTS, *_DATA, *_EDGES, *_LOGS]}
