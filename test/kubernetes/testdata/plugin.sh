# A model that always predicts the same value. It needs only a shell; see docs/reference/plugins.md.
while read -r request <&3; do
  case $request in
    *'"describe"'*) echo '{"tensors": [{"name": "unused", "shape": [1]}]}' ;;
    *'"gradient"'*) echo '{"loss": 1}' ;;
    *'"outputs"'*) echo '{}' ;;
    *) echo '{"error": "not supported"}' ;;
  esac >&4
done
