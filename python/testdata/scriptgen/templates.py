"""The parts of a script that do not depend on its habits.

A line `<name>` stands for another fragment. A line that ends with `# if NAME` or `# unless NAME` depends on an option, the
framework or the launcher. `<declare>` becomes the function's `global` or `nonlocal` statement.
"""

# With mean(0), PyTorch 2.16 would give the offsets one shared gradient, and accumulate it wrongly.
COMMON = """
OVERFITTING = [0.2, 0.1, 0.5, 0.4, 0.6]  # makes an early epoch the best one

class Jitter:
    def __init__(self):
        self.generator = np.random.default_rng(3)

    def __call__(self, x):
        return x + 0.01 * self.generator.normal()

class Records(torch.utils.data.Dataset):
    def __init__(self, count):
        self.x = torch.randn(count, 4, generator=torch.Generator().manual_seed(count))
        self.difficulty = 1.0
        self.transforms = [Jitter()]  # if transform-generator
        self.loads = 0  # if counting-dataset
        self.previous = torch.zeros(4)  # if mixing-dataset

    def __len__(self):
        return len(self.x)

    def __getitem__(self, index):
        x = self.x[index] + 0.01 * torch.randn(4)
        x = self.transforms[0](x)  # if transform-generator
        self.loads += 1  # if counting-dataset
        x = x + 0.001 * self.loads  # if counting-dataset
        x, self.previous = x + 0.1 * self.previous, x  # if mixing-dataset
        return {'x': x, 'labels': self.difficulty * x.sum(-1, keepdim=True).sin()}

class Rollouts(torch.utils.data.IterableDataset):
    def __init__(self, records, sampler, optimizer):
        self.records, self.sampler, self.optimizer = records, sampler, optimizer

    def __len__(self):
        return len(self.sampler)

    def __iter__(self):
        experience = sum(float(state['step']) for state in list(self.optimizer.state.values())[:1])
        for index in self.sampler:
            record = self.records[index]
            yield {**record, 'x': record['x'] + 0.01 * experience}

class Network(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.body = torch.nn.Sequential(torch.nn.Linear(4, 6), torch.nn.Tanh(), torch.nn.Dropout(0.1))
        self.offsets = torch.nn.ParameterList(torch.zeros(6) for _ in range(OFFSETS))
        self.head = torch.nn.Linear(6, 1)

    def forward(self, x, labels=None):
        prediction = self.head(self.body(x) + torch.stack(list(self.offsets)).div(OFFSETS).sum(0)).clone()
        if labels is None:
            return prediction
        return {'loss': (prediction - labels).square().mean()}

@torch.no_grad()
def evaluate(model, batches=({'x': torch.eye(4), 'labels': torch.ones(4, 1)},)):
    model.eval()
    loss = sum(model(**batch)['loss'].item() for batch in batches)
    model.train()
    model.reshard()  # if sharded
    return loss

def mean_of_ranks(value):
    total = torch.tensor(value)
    torch.distributed.all_reduce(total)  # unless single
    return total.item() / RANKS

def endless_batches(loader):
    while True:
        yield from loader

def prime(optimizer):
    for parameter in optimizer.param_groups[0]['params']:
        parameter.grad = torch.zeros_like(parameter)
    optimizer.step()
    optimizer.zero_grad()

def save(value, path):
    value = torch.utils._pytree.tree_map_only(DTensor, DTensor.full_tensor, value)  # if sharded
    torch.save(value, path)
"""

BEGIN = """
rank = int(os.environ.get('RANK', 0))
out = Path('out')  # if single
out = Path('out', f'rank-{rank}')  # unless single
out.mkdir(parents=True, exist_ok=True)
table = {user: [(item, user) for item in range(110)] for user in range(CONSTANTS // 110)}  # if constant-tuples
table = {user: [{'item': item} for item in range(110)] for user in range(CONSTANTS // 110)}  # if constant-dicts
table = {user: [argparse.Namespace(item=item) for item in range(110)] for user in range(CONSTANTS // 110)}  # if constant-objects
torch.manual_seed(0)
model = Network()
torch.manual_seed(1 + rank)
dataset = Records(4 * STEPS_PER_EPOCH * ACCUMULATION * RANKS)
validation = DataLoader(Records(12), batch_size=2, num_workers=int(PERSISTENT), persistent_workers=PERSISTENT)  # if validation-loader
"""

END = """
<finish>
print(len(table))  # if constants
save(model.state_dict(), out / 'final.pt')
torch.distributed.barrier()  # unless single
torch.distributed.destroy_process_group()  # unless single
"""

SPAWN = """
def worker(rank):
    os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank), WORLD_SIZE=str(RANKS), LOCAL_WORLD_SIZE=str(RANKS))
    main()

if __name__ == '__main__':
    torch.multiprocessing.spawn(worker, nprocs=RANKS)
"""

MAIN = """
if __name__ == '__main__':
    main()
"""

PREPARE = """
torch.distributed.init_process_group('gloo')  # unless single
network = model  # if single
network = torch.nn.parallel.DistributedDataParallel(model)  # if replicated
network = fully_shard(model, mesh=init_device_mesh('cpu', (RANKS,)))  # if sharded
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 4, 0.8)  # if scheduler
sampler = torch.utils.data.DistributedSampler(dataset, RANKS, rank)  # if epochs
loader = DataLoader(dataset, batch_size=4, sampler=sampler, num_workers=WORKERS, persistent_workers=PERSISTENT)  # if epochs
loader = StatefulDataLoader(dataset, batch_size=4, sampler=sampler, num_workers=WORKERS)  # if stateful-loader
loader = DataLoader(Rollouts(dataset, sampler, optimizer), batch_size=4)  # if sampled-stream
loader = DataLoader(dataset, batch_size=2, shuffle=True)  # if endless-stream
prime(optimizer)  # if primed-optimizer
"""

PREPARE_ACCELERATE = """
accelerator = accelerate.Accelerator(cpu=True, gradient_accumulation_steps=ACCUMULATION)
optimizer = torch.optim.AdamW(model.parameters(), lr=0.01)
scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 4, 0.8)  # if scheduler
loader = DataLoader(dataset, batch_size=4, shuffle=True, num_workers=WORKERS, persistent_workers=PERSISTENT)
network, optimizer, loader = accelerator.prepare(model, optimizer, loader)
scheduler = accelerator.prepare(scheduler)  # if scheduler
validation = accelerator.prepare(validation)  # if validation-loader
"""

UPDATE = """
torch.nn.utils.clip_grad_norm_(model.parameters(), 0.5)  # if clipping
optimizer.step()
optimizer.zero_grad()
scheduler.step()  # if scheduler
value = loss.item()
<step>
"""

VALIDATE = """
score = OVERFITTING[epoch] + 0.001 * evaluate(model, validation)  # if validation-loader
score = OVERFITTING[epoch] + 0.001 * evaluate(model)  # unless validation-loader
<epoch_end>
"""

EPOCH_LOOP = """
for epoch in weir.checkpoint().epochs(EPOCHS):
    sampler.set_epoch(epoch)  # if epochs
    <epoch_start>
    <inner_loop>
    <validate>
    accelerator.save_state(f'out/state-{epoch}')  # if own-checkpoints
"""

INNER_LOOPS = {
    "steps": """
        for step in weir.checkpoint().steps(EPOCHS * STEPS_PER_EPOCH):  # unless endless-stream
        for step, batch in weir.checkpoint().batches(endless_batches(loader)):  # if endless-stream
            if step == EPOCHS * STEPS_PER_EPOCH:  # if endless-stream
                break  # if endless-stream
            epoch = step // STEPS_PER_EPOCH
            if step % STEPS_PER_EPOCH == 0:
                print('epoch', epoch)
                <epoch_start>
            for _ in range(ACCUMULATION):
                x, y = dataset[torch.randint(len(dataset), (4,))].values()  # unless endless-stream
                x, y = batch.values()  # if endless-stream
                <batch>
                loss = network(x, y)['loss']
                loss.backward()
            <update>
            if (step + 1) % STEPS_PER_EPOCH == 0:
                <validate>
    """,
    "epochs": """
        for i, batch in weir.checkpoint().batches(loader):
            step = epoch * STEPS_PER_EPOCH + i // ACCUMULATION
            x, y = batch['x'], batch['labels']
            <batch>
            loss = network(x, y)['loss']
            loss.backward()
            if (i + 1) % ACCUMULATION == 0:
                <update>
    """,
    "accelerate": """
        for i, batch in weir.checkpoint().batches(loader):
            step = epoch * STEPS_PER_EPOCH + i // ACCUMULATION
            x, y = batch['x'], batch['labels']
            <batch>
            with accelerator.accumulate(network):
                loss = network(x, y)['loss']
                accelerator.backward(loss)
                if accelerator.sync_gradients:  # if clipping
                    accelerator.clip_grad_norm_(model.parameters(), 0.5)  # if clipping
                optimizer.step()
                scheduler.step()  # if scheduler
                optimizer.zero_grad()
            if accelerator.sync_gradients:
                value = loss.item()
                <step>
    """,
}

TRAINER_CLASSES = """
class Hooks(transformers.TrainerCallback):
    def on_epoch_begin(self, args, state, control, **kwargs):
        <declare>
        epoch = state.global_step // STEPS_PER_EPOCH
        <epoch_start>

    def on_step_end(self, args, state, control, **kwargs):
        <declare>
        step, value = state.global_step - 1, evaluate(model)
        <step>

    def on_epoch_end(self, args, state, control, **kwargs):
        <declare>
        epoch = state.global_step // STEPS_PER_EPOCH - 1
        <validate>

class CustomTrainer(transformers.Trainer):
    def training_step(self, network, inputs, *args, **kwargs):
        <declare>
        x, y = inputs['x'], inputs['labels']
        <batch>
        return super().training_step(network, {'x': x, 'labels': y}, *args, **kwargs)

hooks = Hooks()
"""

# Accelerate and Lightning choose FSDP only on accelerators, so the scripts make that choice for them.
TRAINER_SHARDING = """
create_state = accelerate.state.AcceleratorState.__init__

def create_sharding_state(self, *args, fsdp_plugin=None, **kwargs):
    create_state(self, *args, fsdp_plugin=fsdp_plugin, **kwargs)
    if fsdp_plugin:
        self.distributed_type, self.fsdp_plugin = accelerate.DistributedType.FSDP, fsdp_plugin

accelerate.state.AcceleratorState.__init__ = create_sharding_state
"""

LIGHTNING_SHARDING = """
class HostFSDP(lightning.pytorch.strategies.FSDPStrategy):
    def _setup_model(self, module):
        self.kwargs['use_orig_params'] = False  # if flat-parameters
        return torch.distributed.fsdp.FullyShardedDataParallel(module, device_id=self.root_device, **self.kwargs)
"""

TRAINER = """
<classes>  # unless stock
<sharding>  # if sharded
arguments = transformers.TrainingArguments(
    output_dir='out/trainer',
    use_cpu=True,
    ddp_backend='gloo',  # unless single
    num_train_epochs=EPOCHS,
    per_device_train_batch_size=4,
    gradient_accumulation_steps=ACCUMULATION,
    dataloader_num_workers=WORKERS,
    dataloader_persistent_workers=PERSISTENT,
    fsdp='full_shard',  # if sharded
    fsdp_config={'version': 2, 'state_dict_type': 'SHARDED_STATE_DICT'},  # if sharded
    learning_rate=0.01,
    logging_steps=4,
    lr_scheduler_type='cosine',  # if scheduler
    max_grad_norm=0.5,  # if clipping
    eval_strategy='epoch',  # if validation-loader
    save_strategy='epoch',  # if own-checkpoints
    save_total_limit=2,  # if own-checkpoints
    metric_for_best_model='loss',  # if early-stopping
    load_best_model_at_end=RANKS == 1,  # if early-stopping
    disable_tqdm=True,  # unless progress-bar
    report_to='tensorboard',  # if tensorboard-logger
    report_to='none',  # unless tensorboard-logger
)
trainer = transformers.Trainer(model, arguments, train_dataset=dataset, eval_dataset=Records(12))  # if stock
trainer = CustomTrainer(model, arguments, train_dataset=dataset, eval_dataset=Records(12), callbacks=[hooks])  # unless stock
trainer.add_callback(transformers.EarlyStoppingCallback(EPOCHS, 0.1))  # if early-stopping
<setup>
trainer.train()
trainer.save_state()
"""

LIGHTNING_CLASSES = """
class Hooks(lightning.Callback):
    def on_train_epoch_start(self, trainer, module):
        <declare>
        epoch = trainer.current_epoch
        <epoch_start>

    def on_train_batch_end(self, trainer, module, outputs, batch, index):
        <declare>
        if (index + 1) % ACCUMULATION == 0:
            step, value = trainer.global_step - 1, outputs['loss'].item()
            <step>

    def on_train_epoch_end(self, trainer, module):
        <declare>
        epoch = trainer.current_epoch
        <validate>

hooks = Hooks()
"""

LIGHTNING = """
<classes>  # unless stock
<sharding>  # if sharded

class Task(lightning.LightningModule):
    def __init__(self, network):
        super().__init__()
        self.network = network

    def configure_model(self):  # if model-parallel
        fully_shard(self.network, mesh=self.device_mesh['data_parallel'])  # if model-parallel

    def training_step(self, batch, index):
        <declare>
        x, y = batch['x'], batch['labels']
        <batch>
        loss = self.network(x, y)['loss']
        self.log('loss', loss, on_epoch=True, prog_bar=True)
        return loss

    def validation_step(self, batch, index):
        self.log('score', OVERFITTING[self.current_epoch] + 0.001 * self.network(**batch)['loss'], sync_dist=True)

    def configure_optimizers(self):
        optimizer = torch.optim.AdamW(self.trainer.model.parameters(), lr=0.01)
        return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.8)]  # if scheduler
        return optimizer  # unless scheduler

module = Task(model)
devices = int(os.environ.get('LOCAL_WORLD_SIZE', 1))
trainer = lightning.Trainer(
    accelerator='cpu',
    devices=devices,
    num_nodes=RANKS // devices,
    strategy='ddp',  # if replicated
    strategy=HostFSDP(),  # if wrapped
    strategy=lightning.pytorch.strategies.ModelParallelStrategy(RANKS, 1),  # if model-parallel
    max_epochs=EPOCHS,
    accumulate_grad_batches=ACCUMULATION,
    gradient_clip_val=0.5,  # if clipping
    log_every_n_steps=2,
    logger=lightning.pytorch.loggers.TensorBoardLogger('out'),  # if tensorboard-logger
    logger=lightning.pytorch.loggers.CSVLogger('out'),  # unless tensorboard-logger
    enable_progress_bar=False,  # unless progress-bar
    enable_checkpointing=False,  # unless own-checkpoints
    callbacks=[
        hooks,  # unless stock
        lightning.pytorch.callbacks.ModelCheckpoint(monitor='score', save_top_k=2, save_last=True),  # if own-checkpoints
        lightning.pytorch.callbacks.EarlyStopping('score', patience=3),  # if early-stopping
        lightning.pytorch.callbacks.LearningRateMonitor(),  # if rate-monitor
    ],
)
<setup>
loader = DataLoader(dataset, batch_size=4, shuffle=True, num_workers=WORKERS, persistent_workers=PERSISTENT)
trainer.fit(module, loader, validation)  # if validation-loader
trainer.fit(module, loader)  # unless validation-loader
"""
