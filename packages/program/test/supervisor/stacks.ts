import type { ProgramPlan } from '@instar/formats'
import {
  buildProcessSpecs,
  type ProcessObservation,
  type ProcessSpecsInit
} from '../../src/supervisor/process-specs.js'

type Fields = Partial<NonNullable<ProgramPlan['processes']>[string]>

/** One service of a test stack. `previous` and `own` are what the peer has observed of it under the previous version and under this version. */
export interface Service extends Fields {
  readonly container?: NonNullable<ProgramPlan['image']>['container']
  readonly previous?: ProcessObservation | undefined
  readonly own?: ProcessObservation
}

export interface StackOptions extends Pick<ProcessSpecsInit, 'upgrade'>, Pick<ProgramPlan, 'endpoints'> {
  /** If true, the services are plain processes instead of containers. */
  readonly isFolder?: boolean
}

export const withReadyCheck = { ready: ['check'] }
export const unchangedService = { previous: { isSame: true, listens: false } }

/** Builds the supervisor's process specifications for a stack of services. The main service is `app`. */
export function buildStackSpecs(
  services: Record<string, Service>,
  { upgrade, endpoints, isFolder }: StackOptions = {}
) {
  const entries = Object.entries(services).map(([name, { container = {}, ...fields }]) => [
    name,
    { bundle: name, run: [name], ...fields, ...(!isFolder && { image: { digest: name, container } }) }
  ])
  const { app, ...processes } = Object.fromEntries(entries) as Record<string, ProgramPlan>
  return buildProcessSpecs({
    program: { ...app!, name: 'app', config: [], endpoints, processes },
    upgrade,
    previous: ({ name }) => services[name]?.previous,
    own: ({ name }) => services[name]?.own
  })
}
