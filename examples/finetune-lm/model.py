"""Causal language models that learn answers: to a prompt, or in a conversation."""

from typing import Any

import torch
from peft import LoraConfig, get_peft_model
from torch.nn.utils.rnn import pad_sequence
from transformers import AutoModelForCausalLM, AutoTokenizer

IGNORED = -100  # the label that the loss of Transformers skips


class LanguageModel(torch.nn.Module):
    def __init__(self, pretrained: str, rank: int = 0, max_length: int = 256) -> None:
        super().__init__()
        self.max_length = max_length
        self.tokenizer = AutoTokenizer.from_pretrained(pretrained)
        self.network = AutoModelForCausalLM.from_pretrained(pretrained, dtype=torch.float32)
        if rank:
            self.network = get_peft_model(self.network, LoraConfig(r=rank, lora_alpha=2 * rank, target_modules="all-linear"))

    def prepare(self, records: dict[str, Any], training: bool) -> dict[str, torch.Tensor]:
        rows = []
        for prompt, answer in zip(records["prompt"], records["answer"], strict=True):
            given = self.tokenizer.encode(prompt)
            wanted = [*self.tokenizer.encode(" " + answer, add_special_tokens=False), self.tokenizer.eos_token_id]
            rows.append((given + wanted, [IGNORED] * len(given) + wanted))
        return self.collate(rows)

    def collate(self, rows: list[tuple[list[int], list[int]]]) -> dict[str, torch.Tensor]:
        """Truncate and pad the tokens and labels of each record."""
        inputs = [torch.tensor(ids[: self.max_length]) for ids, _ in rows]
        labels = [torch.tensor(wanted[: self.max_length]) for _, wanted in rows]
        return {
            "input_ids": pad_sequence(inputs, batch_first=True),
            "attention_mask": pad_sequence([torch.ones_like(row) for row in inputs], batch_first=True),
            "labels": pad_sequence(labels, batch_first=True, padding_value=IGNORED),
        }

    def forward(self, **batch: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        tokens = (batch["labels"][:, 1:] != IGNORED).sum()  # Nothing predicts the first token.
        return self.network(**batch, use_cache=False).loss, tokens


class ChatModel(LanguageModel):
    def prepare(self, records: dict[str, Any], training: bool) -> dict[str, torch.Tensor]:
        return self.collate([self.encode(messages) for messages in records["messages"]])

    def encode(self, messages: list[dict[str, str]]) -> tuple[list[int], list[int]]:
        """Return the tokens of a conversation, and labels that ignore all but the assistant's answers."""

        def render(turns: list[dict[str, str]], prompt: bool = False) -> str:
            return self.tokenizer.apply_chat_template(turns, add_generation_prompt=prompt, tokenize=False)

        text, answers = render(messages), []
        for index, message in enumerate(messages):
            if message["role"] == "assistant" and index > 0:  # An opening greeting is only context.
                before, after = render(messages[:index], prompt=True), render(messages[: index + 1])
                if not (text.startswith(before) and text.startswith(after)):
                    raise ValueError("the chat template rewrites earlier turns, so the answers cannot be located")
                answers.append(range(len(before), len(after)))
        tokens = self.tokenizer(text, add_special_tokens=False, return_offsets_mapping=True)
        ids, labels = tokens["input_ids"], []
        for token, (_, end) in zip(ids, tokens["offset_mapping"], strict=True):
            labels.append(token if any(end - 1 in answer for answer in answers) else IGNORED)
        return ids, labels
