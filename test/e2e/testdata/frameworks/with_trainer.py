import faults
import torch
import transformers
import weir
from transformers.trainer_utils import get_last_checkpoint


class Faults(transformers.TrainerCallback):
    def on_train_begin(self, args, state, control, optimizer=None, **_):
        faults.begin(state.global_step)
        # The optimizer is saved after the model.
        optimizer.optimizer.register_state_dict_pre_hook(lambda _: faults.at("save", state.global_step))

    def on_step_end(self, args, state, control, **_):
        faults.at("step", state.global_step)


transformers.set_seed(0)
model = transformers.GPT2LMHeadModel(transformers.GPT2Config(vocab_size=32, n_positions=8, n_embd=16, n_layer=1, n_head=2))
records = [{"input_ids": tokens, "labels": tokens} for tokens in torch.randint(32, (60, 8))]
folder = weir.checkpoint().folder
args = transformers.TrainingArguments(
    folder,
    use_cpu=True,
    ddp_backend="gloo",
    max_steps=faults.STEPS,
    save_steps=faults.SAVE_EVERY,
    save_total_limit=1,
    logging_steps=2,
    learning_rate=0.01,
    per_device_train_batch_size=4,
    disable_tqdm=True,
)
trainer = transformers.Trainer(model, args, train_dataset=records, callbacks=[Faults(), weir.callbacks.TrainerCallback(ordered=True)])
trainer.train(resume_from_checkpoint=get_last_checkpoint(folder))
faults.finish(model.parameters())
