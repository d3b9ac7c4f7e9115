// The limits that the samples of programs and of classes share.

export const sampledRoutesMax = 200
/** A newer request replaces a sampled one only after this time, so that sampling stays cheap on a busy route. */
export const sampleRefreshIntervalMs = 1000
export const sampleAgeMsMax = 7 * 86_400_000
