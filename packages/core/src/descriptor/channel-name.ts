// The CLI imports these constants at its start, before it selects a command. So this file must not load zod.

/** Matches a channel's name. `all` is reserved, because it means every channel on the command line. */
export const channelPattern = /^(?!all$)[a-z][a-z0-9.-]{0,29}$/

/** The channel that a peer follows by default, and that gets a release by default. */
export const stableChannel = 'stable'
