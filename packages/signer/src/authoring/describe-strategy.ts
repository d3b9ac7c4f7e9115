import { buildUpgradeWaveOrder, formatDuration, type RollOutStage, type Strategy } from '@instar/formats'

/** Returns a phrase that describes when peers upgrade under this strategy. */
export function describeStrategy(strategy: Strategy): string {
  const parts = strategy.type === 'all' ? strategy.of : [strategy]
  const isImplied =
    buildUpgradeWaveOrder(strategy)[0]?.type === 'waves' &&
    !parts.some(({ type }) => type === 'waves' || type === 'any')
  return (isImplied ? [...parts, { type: 'waves' } as const] : parts).map(describeStrategyPart).join(', and ')
}

function describeStrategyPart(strategy: Exclude<Strategy, { type: 'all' }>): string {
  switch (strategy.type) {
    case 'eager':
      return 'as soon as the safety checks pass'
    case 'waves':
      return 'in waves of 1, 2, 4, … peers; a failure at the first peer pauses all others'
    case 'at':
      return `from ${strategy.time}`
    case 'manual':
      return "when each peer's operator approves"
    case 'rolling':
      return `at most ${strategy.maxUnavailable} at once of ${strategy.group === undefined ? 'all peers of the class' : `group ${strategy.group}`}`
    case 'window':
      return `on ${strategy.days.join(', ')} from ${strategy.from} to ${strategy.to} (${strategy.zone})`
    case 'gradual':
      return `peer by peer, spread over ${formatDuration(strategy.overMs, 'exact')}`
    case 'canary':
      return `in stages: ${strategy.stages.map(describeStage).join(', then ')}, then all others, each when the trials before it have succeeded`
    case 'bigFlip':
      return `ALL PEERS AT ONCE at ${strategy.time}, or as soon after it as all are ready`
    case 'afterClass':
      return `after the peers of class ${strategy.class}`
    case 'whenIdle':
      return `while a peer gets at most ${strategy.callsPerSecond} calls/s`
    case 'function':
      return `when the author's function allows it (${strategy.entry} in bundle ${strategy.bundle})`
    case 'any':
      return strategy.of.map(describeStrategy).join(', or ')
    case 'firstThen':
      return `first ${describeStage(strategy.peers)}: ${describeStrategy(strategy.first)}; then all others: ${describeStrategy(strategy.others)}`
    default:
      return JSON.stringify(strategy satisfies never)
  }
}

function describeStage(stage: RollOutStage): string {
  if ('percent' in stage) return `${stage.percent} %`
  if ('peers' in stage) return stage.peers.join(', ')
  return `peers with ${Object.entries(stage.labels)
    .map(([name, value]) => `${name}=${value}`)
    .join(', ')}`
}
