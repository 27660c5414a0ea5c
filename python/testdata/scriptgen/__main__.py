from scriptgen.command import main

raise SystemExit(main())
