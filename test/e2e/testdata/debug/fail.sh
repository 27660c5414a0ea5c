# Prints everything that the step receives, saves a checkpoint and fails.
echo "$(cat "$1" "$2/a" value.txt | tr '\n' ' ') $GREETING $WEIR_STEP $RANK/$WORLD_SIZE [$DEBUG_PASSWORD] [$(cat "$WEIR_CHECKPOINTS"/*)]"
echo saved > "$WEIR_CHECKPOINTS/.state" && mv "$WEIR_CHECKPOINTS/.state" "$WEIR_CHECKPOINTS/state"
exit 7
