/** An amphora. */
export function Logo({ size = 21 }: { size?: number }) {
  return (
    <svg
      width={size}
      height={size}
      viewBox="0 0 24 24"
      fill="none"
      stroke="currentColor"
      strokeWidth="1.6"
      strokeLinecap="round"
      strokeLinejoin="round"
      aria-hidden
    >
      <path
        fill="currentColor"
        d="M9.2 3h5.6l-1 1.4v2.4c1.8 1 3.2 2.6 3.2 5.2 0 3.6-3.2 6-5 9-1.8-3-5-5.4-5-9 0-2.6 1.4-4.2 3.2-5.2V4.4z"
      />
      <path d="M10 4.8C6.4 4.4 4 6 4 8.4c0 1.5 1 2.5 2.6 2.8M14 4.8c3.6-.4 6 1.2 6 3.6 0 1.5-1 2.5-2.6 2.8" />
    </svg>
  )
}
