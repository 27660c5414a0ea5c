"""A pretrained causal language model on bytes, with or without LoRA."""

import torch
import transformers
import weir


class Causal(torch.nn.Module):
    def __init__(self, pretrained, rank=0):
        super().__init__()
        self.network = transformers.AutoModelForCausalLM.from_pretrained(pretrained, dtype=torch.float32)
        if rank:
            import peft

            torch.manual_seed(3)
            self.network = peft.get_peft_model(self.network, peft.LoraConfig(r=rank, task_type="CAUSAL_LM"))

    def pipeline_stages(self):
        return weir.causal_lm_stages(self.network)

    def prepare(self, records, training):
        ids = torch.nn.utils.rnn.pad_sequence([torch.tensor(list(text.encode())) for text in records["text"]], batch_first=True)
        return {"input_ids": ids, "attention_mask": ids != 0, "labels": ids.masked_fill(ids == 0, -100)}
