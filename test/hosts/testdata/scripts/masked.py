"""Trainer with a random collator, accumulation, early stopping and a best model. No line is changed for Weir."""

import common
import transformers
import words
from safetensors.torch import load_file

transformers.set_seed(1)
tokenizer = words.tokenizer()
config = transformers.BertConfig(vocab_size=48, hidden_size=16, num_hidden_layers=1, num_attention_heads=2, intermediate_size=24)
model = transformers.BertForMaskedLM(config)
model.register_forward_hook(lambda _, __, inputs, output: common.trace(inputs["input_ids"], output.loss), with_kwargs=True)
arguments = transformers.TrainingArguments(
    output_dir="out",
    use_cpu=True,
    num_train_epochs=3,
    per_device_train_batch_size=4,
    gradient_accumulation_steps=2,
    learning_rate=0.05,
    lr_scheduler_type="cosine",
    warmup_steps=3,
    logging_steps=3,
    eval_strategy="epoch",
    save_strategy="epoch",
    save_total_limit=2,
    load_best_model_at_end=True,
    metric_for_best_model="loss",
    greater_is_better=True,  # so that the best model precedes the faults
    report_to="none",
)
trainer = transformers.Trainer(
    model=model,
    args=arguments,
    train_dataset=[tokenizer(text) for text in words.sentences(276)],
    eval_dataset=[tokenizer(text) for text in words.sentences(24)],
    data_collator=transformers.DataCollatorForLanguageModeling(tokenizer, mlm_probability=0.4),
    callbacks=[transformers.EarlyStoppingCallback(5)],
)
trainer.train()
if trainer.is_world_process_zero():
    common.result(best=model.state_dict(), last=load_file(f"out/checkpoint-{trainer.state.global_step}/model.safetensors"))
