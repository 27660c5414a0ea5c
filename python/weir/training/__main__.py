"""The program that computes gradients: python -m weir.training."""

from weir.training.protocol import main

if __name__ == "__main__":
    main()
