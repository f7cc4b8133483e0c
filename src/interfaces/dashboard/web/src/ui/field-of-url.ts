import { useEffect, useRef } from 'react'

/** Returns the ref of a field that shows a value of the URL. While the user types, the field is ahead of the URL. */
export function useFieldOfUrl(value: string) {
  const input = useRef<HTMLInputElement>(null)
  useEffect(() => {
    if (input.current && input.current !== document.activeElement) input.current.value = value
  }, [value])
  return input
}
