"""Generate saved models with each key that their library writes, and compare Weir's predictions with that library's."""
