-- ORDER BY makes the file, and so the split and the model, the same for the same rows.
SELECT id, note, signed_up, plan, visits, churned FROM customers ORDER BY id
