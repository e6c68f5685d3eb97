import type { ReactNode } from "react";

type AlertBoxProps = {
  readonly tone: "info" | "success" | "warning" | "danger";
  readonly title: string;
  readonly children?: ReactNode;
};

export function AlertBox({ tone, title, children }: AlertBoxProps): ReactNode {
  return (
    <div className={`tw-notice tw-notice--${tone}`} role={tone === "danger" ? "alert" : "status"}>
      <p className="tw-notice__title">{title}</p>
      {children}
    </div>
  );
}
