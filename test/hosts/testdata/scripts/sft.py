"""TRL's supervised fine-tuning with LoRA. No line is changed for Weir."""

import common
import transformers
import words
from datasets import Dataset
from peft import LoraConfig
from safetensors.torch import load_file
from trl import SFTConfig, SFTTrainer

transformers.set_seed(1)
config = transformers.LlamaConfig(vocab_size=48, hidden_size=16, intermediate_size=24, num_hidden_layers=1, num_attention_heads=2)
trainer = SFTTrainer(
    model=transformers.LlamaForCausalLM(config),
    processing_class=words.tokenizer(),
    train_dataset=Dataset.from_dict({"text": words.sentences(144)}),
    eval_dataset=Dataset.from_dict({"text": words.sentences(24)}),
    peft_config=LoraConfig(r=2, lora_dropout=0.1, task_type="CAUSAL_LM"),
    args=SFTConfig(
        output_dir="out",
        use_cpu=True,
        bf16=False,
        num_train_epochs=3,
        per_device_train_batch_size=4,
        learning_rate=0.02,
        eval_strategy="steps",
        eval_steps=7,
        save_steps=7,
        metric_for_best_model="loss",
        report_to="none",
    ),
)
trainer.model.register_forward_hook(lambda _, __, inputs, output: common.trace(inputs["input_ids"], output.loss), with_kwargs=True)
trainer.train()
if trainer.is_world_process_zero():
    common.result(last=trainer.model.state_dict(), best=load_file(f"{trainer.state.best_model_checkpoint}/adapter_model.safetensors"))
