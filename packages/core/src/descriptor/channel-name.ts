// The command reads these before it knows what to run, so this file must not load zod.

/** The form of a channel's name. `all` stands for every channel on the command line. */
export const channelPattern = /^(?!all$)[a-z][a-z0-9.-]{0,29}$/

/** The channel that a peer follows by default, and that gets a release by default. */
export const stableChannel = 'stable'
