/** The properties of a select with an empty option. Its value is an option even if the list is incomplete. */
export const selectOf = (value: string, none: string, names: string[] = []) => ({
  size: 'xs',
  value,
  data: [...new Set(['', ...names, value])].map((name) => ({ value: name, label: name || none })),
})
