import type { ProgramPlan } from '@instar/core'
import { specifyProcesses, type Observation, type StartFacts } from '../../src/supervisor/process-specs.js'

type Fields = Partial<NonNullable<ProgramPlan['processes']>[string]>

/** A service, and how it has behaved under the previous version and under its own. */
export interface Service extends Fields {
  readonly container?: NonNullable<ProgramPlan['image']>['container']
  readonly previous?: Observation | undefined
  readonly own?: Observation
}

export interface StackOptions extends Pick<StartFacts, 'upgrade'>, Pick<ProgramPlan, 'endpoints'> {
  /** Makes a program without containers. */
  readonly isFolder?: boolean
}

export const checked = { ready: ['check'] }
export const unchanged = { previous: { isSame: true, listens: false } }

/** Returns the rules for a stack, whose main service is `app`. */
export function specifyStack(services: Record<string, Service>, { upgrade, endpoints, isFolder }: StackOptions = {}) {
  const entries = Object.entries(services).map(([name, { container = {}, ...fields }]) => [
    name,
    { bundle: name, run: [name], ...fields, ...(!isFolder && { image: { digest: name, container } }) }
  ])
  const { app, ...processes } = Object.fromEntries(entries) as Record<string, ProgramPlan>
  return specifyProcesses({
    program: { ...app!, name: 'app', config: [], endpoints, processes },
    upgrade,
    previous: ({ name }) => services[name]?.previous,
    own: ({ name }) => services[name]?.own
  })
}
