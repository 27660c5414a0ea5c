# The documentation site: `make docs` builds it in dist/site. The navigation comes from docs/index.md.
site_name: Weir
site_description: Deterministic, fault-tolerant training, workflows and model serving in one binary
repo_url: https://github.com/weir-ml/weir
edit_uri: edit/main/docs/
site_dir: dist/site
strict: true
validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn
hooks: [tools/site/hooks.py]
plugins:
  - search:
      # The default splits only at spaces and hyphens, so "sso" would not find "(SSO)".
      separator: '[\s\-,:;!?=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
theme:
  name: material
  font: false # Do not load fonts from a third party.
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: teal}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal}
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # The same anchors as on GitHub.
