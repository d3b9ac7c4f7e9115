/**
 * Limits on the memory, work and time that remote programs can consume at a peer. Some limits apply per program, and others to the total.
 * docs/reference/limits.md is generated from these limits.
 *
 * Every limit is far above what correct peers need, so no network should have to change one. Raising a limit costs memory or time.
 */
const mebibyte = 1024 * 1024

/** Makes the limits read-only, but keeps the type `number` instead of literal types, so that tests can use other values. */
function limits<T extends object>(numbers: T): Readonly<T> {
  return Object.freeze(numbers)
}

export const connectionLimits = limits({
  /**
   * The maximum number of open connections. A peer dials about eight neighbours, and the remaining connections are inbound. Above the
   * limit, the remote machine with the most connections loses its newest connection.
   */
  openMax: 300,
  /**
   * The maximum number of outbound connections. If a call to another member needs a connection above this limit, an older outbound
   * connection is closed.
   */
  outboundMax: 256,
  /**
   * The maximum number of connections per peer id. Two connections are normal if both ends dial simultaneously. Above the limit, the oldest
   * connection is closed, because it may have died unnoticed.
   */
  perPeerMax: 4,
  /** The maximum number of unfinished handshakes. Each uses a socket and a few kilobytes. */
  pendingMax: 256,
  /** The maximum number of unfinished handshakes per remote machine, so that one stalling machine cannot block other machines. */
  pendingPerMachineMax: 32,
  /**
   * The rate limit for new connections from one machine: average per second, and burst size. The burst allows many programs behind one address
   * to start together. Each connection costs one or two milliseconds for the key exchange.
   */
  perMachinePerSecond: 10,
  perMachineAtOnce: 100,
  /** Higher limits for a network that runs on one machine, where all peers share one IP address. */
  sameMachine: limits({ pendingMax: 500, perMachinePerSecond: 10_000 }),
  /** How long a handshake may take. */
  handshakeMs: 10_000,
  /** How many of the longest-connected neighbours are protected when excess connections are closed. Outbound connections are protected too. */
  protectedMax: 32
})

export const pingLimits = limits({
  /** The time between two rounds of pings, which detect dead connections. */
  everyMs: 10_000,
  /**
   * An idle connection to a member is pinged once in this many rounds. If a peer has at most `fewMembers` connections to members, it pings
   * them in every round.
   */
  idleRounds: 3,
  fewMembers: 5,
  /** The maximum number of pings per round to clients and strangers. A ping costs about a millisecond. */
  perRoundMax: 20,
  /**
   * A connection is closed if no byte at all arrives for this long after a ping. The pong itself may wait behind other data. The time is
   * longer than a round, so that the other end's pings keep a busy connection alive.
   */
  silenceMs: 12_000,
  /**
   * The ping timeout for a relayed connection. It is longer, because bytes arrive through a relay in larger chunks. If one end is dead, the
   * relay closes the connection before this timeout.
   */
  relayedSilenceMs: 40_000
})

export const rollCallLimits = limits({
  /** The maximum size of a message. The names of all members fit into one message. */
  messageBytesMax: 640 * 1024,
  /** The rate limit for messages from one peer, in bytes per second. Each message counts as the size of its names plus `messageCostBytes`. */
  bytesPerSecond: 32 * 1024,
  messageCostBytes: 1024,
  /** A message that cannot be sent within this time is dropped. */
  sendMs: 20_000
})

export const lookupLimits = limits({
  /** The maximum number of peers that one request visits. */
  hopsMax: 24,
  /** The rate limit for the requests that a peer starts, and for those from one neighbour: average per second, and burst size. */
  requestsPerSecond: 20,
  requestsAtOnce: 400,
  /** The rate limit for forwarding lookups of one member to a random neighbour: average per second, and burst size. */
  randomStepsPerSecond: 0.2,
  randomStepsAtOnce: 48,
  /** The rate limit for dialling members on behalf of clients: average per second, and burst size. All clients of a peer share this limit. */
  forClientsPerSecond: 2,
  forClientsAtOnce: 64,
  /** The backoff after a failed lookup of a member. It doubles with each failure, and is reset when that member restarts. */
  retryMinMs: 5000,
  retryMaxMs: 5 * 60_000,
  /** The timeout for the response to a request. */
  requestMs: 10_000,
  /** The maximum size of a request or a response. */
  messageBytesMax: 4096,
  /** A request lists the addresses that its sender has already dialled, and the response omits them. This is the list's maximum length. */
  triedMax: 64
})

/** Limits on what a publicly reachable peer relays for others. Its operator can change them with the setting `relay`. */
export const relayLimits = limits({
  /** How many members can hold a relay reservation at this peer. */
  members: 128,
  /**
   * The maximum number of open relayed connections. Clients and joining peers together may use half of this number. The clients and joining
   * peers of one machine may use a quarter.
   */
  connections: 1024,
  /** Megabits per second for all relayed connections together. Excess data is delayed. */
  mbits: 100
})

export const banLimits = limits({
  /**
   * The duration of the first ban for a protocol violation. Each further ban lasts twice as long, but never longer than 16 times this value
   * or `longestMs`.
   */
  liarMs: 10 * 60_000,
  longestMs: 60 * 60_000,
  /** The maximum number of banned peers that this peer remembers. */
  peersMax: 1000
})

export const gossipLimits = limits({
  /**
   * The rate limit for reading gossip from one neighbour: average bytes per second, and burst size. Excess gossip is delayed, not dropped.
   * The rate allows about 1,400 announcements per second. A stranger's compressed frames count with eight times their size.
   */
  bytesPerSecond: mebibyte / 4,
  bytesAtOnce: 4 * mebibyte,
  /** The maximum number of bytes buffered from a neighbour while the rate limit pauses its stream. */
  windowBytesMax: mebibyte / 2,
  /** The maximum size of a gossip message on any topic, after decompression. */
  messageBytesMax: 32 * 1024,
  /** The maximum size of one gossipsub frame. A frame can carry several gossip messages that a peer requested together. */
  rpcBytesMax: mebibyte,
  /**
   * The maximum bytes of outgoing gossip queued for one neighbour. Above the limit, routine messages are dropped first. The neighbour
   * catches up at its next sync.
   */
  unsentBytesMax: 4 * mebibyte,
  /** The maximum number of gossip messages validated concurrently: per neighbour, and in total. */
  judgingPerPeerMax: 16,
  judgingMax: 64,
  /**
   * The maximum number of one neighbour's messages of each priority that can wait for validation. Further messages are dropped, and a later
   * sync fetches their content.
   */
  waitingPerPeerMax: 4096,
  waitingBytesPerPeerMax: 2 * mebibyte,
  /**
   * Limits on messages that wait for missing trust documents (§5): count per neighbour, total count, bytes, and waiting time. A waiting
   * message occupies one of the `judgingMax` validation slots, so `heldMax` is only half of `judgingMax`.
   */
  heldPerPeerMax: 4,
  heldMax: 32,
  heldBytesMax: mebibyte / 2,
  heldMs: 20_000,
  /** A neighbour is banned when its count of rejected messages exceeds this limit. The count drops by one every minute. */
  rejectsMax: 6
})

export const syncLimits = limits({
  /**
   * The maximum number of concurrent incoming sync exchanges: per peer, and in total. Of the total, `servedDialledMax` exchanges are
   * reserved for peers that this peer dialled.
   */
  servedPerPeerMax: 2,
  servedMax: 32,
  servedDialledMax: 8,
  /**
   * When the limit of concurrent incoming sync exchanges is reached, a new exchange may evict one that has run longer than this. Most
   * exchanges take milliseconds.
   */
  servedLongMs: 5000,
  /**
   * The rate limit for sync exchanges started by one peer: average per minute, and burst size. A correct peer syncs once a minute, and
   * whenever it receives an update.
   */
  servedPerMinute: 120,
  servedAtOnce: 60,
  /**
   * The rate limit for sync data sent to one peer: average bytes per minute, and burst size. 10,000 versions need about 50 MiB of
   * documents.
   */
  servedBytesPerMinute: 64 * mebibyte,
  servedBytesAtOnce: 256 * mebibyte,
  /** The maximum number of concurrent outgoing sync exchanges. The limit applies separately to admitted neighbours and to all others. */
  pullsMax: 8,
  /** The maximum bytes and pages received in one sync exchange. The next exchange fetches the rest. */
  pulledBytesMax: 64 * mebibyte,
  pagesMax: 1000,
  /** Above this many members, neighbours compare rosters with a peer one at a time, while a sync for documents runs in parallel. */
  smallRosterMax: 200,
  /**
   * In a large network, a peer compares its roster with one neighbour at a time. If a neighbour takes longer than `turnMs` to send a page
   * of differences, the comparison with the next neighbour starts anyway. No comparison waits longer than `turnWaitMs` to start.
   */
  turnMs: 1000,
  turnWaitMs: 6000,
  /** A sync may run one further exchange each time it has delivered new announcements of this many different members. */
  membersPerExchange: 8,
  /** The interval between the syncs that repair missed gossip. It grows with the roster, from the first value to the second. */
  repairMinMs: 100,
  repairMaxMs: 2000,
  /** Two timeouts: for a sync message whose transfer has stalled, and for a whole sync exchange. */
  messageMs: 10_000,
  exchangeMs: 60_000,
  /**
   * If a peer claims to have new documents and delivers none, its claims are ignored for this long. Each further false claim doubles the
   * duration.
   */
  doubtFirstMs: 1000,
  doubtLongestMs: 60_000,
  /** The ban duration for a peer that stalls during a sync. The ban is short, because the peer may just be busy upgrading. */
  stalledMs: 5000
})

export const bundleLimits = limits({
  /** The maximum number of bundle streams per peer. Each download uses one stream. Above the limit, the peer's oldest stream is closed. */
  streamsPerPeerMax: 4,
  /** The maximum number of requests for bundles that are served concurrently: per peer, and in total. Further requests get `Busy`. */
  servingPerPeerMax: 8,
  servingMax: 64,
  /**
   * The maximum bytes that were sent but not yet read by the receiver: per peer, and in total. A peer over its own limit loses its stream.
   * If the total is exceeded, the peer with the most unread bytes loses its stream.
   */
  waitingBytesPerPeerMax: 8 * mebibyte,
  waitingBytesMax: 64 * mebibyte,
  /** The maximum size of a piece of a bundle: in transit, unpacked, and for the part of an older bundle that a delta may use. */
  pieceBytesMax: mebibyte,
  unpackedBytesMax: 8 * mebibyte,
  dictionaryBytesMax: 16 * mebibyte,
  /** If a peer sends wrong bytes, no bundles are requested from it for this long. */
  liarMs: 10 * 60_000
})
