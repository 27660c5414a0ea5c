"""Weir's checkpoint within the shared directory. Start with `packed.PackedStorage`.

    .weir/step-N/header      the Header, as JSON
    .weir/ranks/R/index      the state of rank R without its large tensors, and where those are
    .weir/ranks/R/catalog    where its weights and output files are, for downloads
    .weir/ranks/R/changing   a pack with the content that is new in this checkpoint
    .weir/ranks/R/kept-N-I   a pack that has not changed since step N

A pack is a concatenation of tensors and output files. A rank writes and reads only its own directory.
"""
