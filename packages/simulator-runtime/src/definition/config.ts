import type { StandardSchemaV1 } from '@standard-schema/spec'

/** The configuration values that the operator of a peer has set with `instar service config --set`, by name. */
export type ConfigValues = Readonly<Record<string, string>>

/** The options with which a class declares its configuration. */
export interface ConfigOptions<Config = unknown> {
  /**
   * Validates the operator's {@link ConfigValues} and returns the value of `ctx.config`. The validator must be synchronous. It must accept
   * unknown keys, because they may be meant for other versions.
   */
  readonly config?: StandardSchemaV1<unknown, Config>
  /**
   * Sample configuration for `instar upgrade check` and `createTestObject`. Peers never use it. It ships in the bundle, so do not include
   * secrets.
   */
  readonly exampleConfig?: ConfigValues
}
