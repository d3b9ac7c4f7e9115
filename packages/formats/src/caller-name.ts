// The peer identifies a caller by its connection and its credential. The host process gets only a caller name, under which it stores
// sessions, timers and bans. This file builds and interprets those names.

/** The identity of a caller. `token` is the name of a token. */
export type CallerIdentity =
  | { readonly kind: 'member'; readonly peer: string }
  | { readonly kind: 'client'; readonly peer: string; readonly token?: string }
  | { readonly kind: 'http'; readonly token: string }
  | { readonly kind: 'http'; readonly member: string }
  | { readonly kind: 'http'; readonly listener: 'local' | 'public' }

/** Returns the name of a caller. Over libp2p, clients that share a token still have different names. Over HTTP, they share one name. */
export function toCallerName(caller: CallerIdentity): string {
  switch (caller.kind) {
    case 'member':
      return caller.peer
    case 'client':
      return caller.token === undefined ? `public:${caller.peer}` : `token:${caller.token}:${caller.peer}`
    case 'http':
      if ('member' in caller) return `http:member:${caller.member}`
      return 'token' in caller ? `http:token:${caller.token}` : `http:(${caller.listener})`
  }
}

/** Whether the caller with this name calls over HTTP. */
export function isHttpCaller(name: string): boolean {
  return name.startsWith('http:')
}

/** Whether this name stands for HTTP callers without a token. All such callers at one listener share the same name. */
export function isAnonymousCaller(name: string): boolean {
  return name.startsWith('http:(')
}

/**
 * Returns the caller name that the service sees. All clients of one token appear as `token:<name>`, over HTTP and over libp2p. A program
 * that runs at a member and calls over HTTP appears under that member's peer id.
 */
export function toCallerNameSeenByService(name: string): string {
  return /^(?:http:)?(token:[^:]+)/.exec(name)?.[1] ?? name.replace(/^http:member:/, '')
}

/** Whether user-facing messages identify this caller by its token or by its HTTP listener, instead of by a peer id. */
export function isTokenOrHttpCaller(name: string): boolean {
  return isHttpCaller(toCallerNameSeenByService(name)) || toCallerNameSeenByService(name).startsWith('token:')
}

const topicPrefix = 'topic '

/** Returns the name under which reports list the broadcasts of a topic, as a route or as a caller. No caller's name contains a space. */
export function toTopicLabel(topic: string): string {
  return topicPrefix + topic
}

/** Whether this name is a result of {@link toTopicLabel}. */
export function isTopicLabel(name: string): boolean {
  return name.startsWith(topicPrefix)
}
