version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: monthly
    versioning-strategy: increase
    # Most malicious releases are withdrawn within days.
    cooldown:
      default-days: 7
    groups:
      # These modules share their interfaces, so they must move together.
      libp2p:
        patterns: [libp2p, '@libp2p/*', '@chainsafe/*', '@multiformats/*']
      node:
        patterns: ['node-linux-*', '@types/node']
      tools:
        dependency-type: development
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
