// Stryker activates most mutants only after a test file has loaded. In the shared worker, the previous mutant would act until then.

import { inject } from 'vitest'

Object.assign(globalThis[inject('globalNamespace')], { activeMutant: inject('activeMutant'), hitCount: 0 })
