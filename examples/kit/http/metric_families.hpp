// metric_families: collects the values of one scrape, and writes them as Prometheus reads them.
#pragma once

#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

namespace lockstep::examples {

class metric_families {
 public:
  using labels = std::vector<prometheus::ClientMetric::Label>;

  void gauge(const std::string& name, const std::string& help, double value, labels with = {}) {
    add(name, help, prometheus::MetricType::Gauge, std::move(with)).gauge.value = value;
  }
  void counter(const std::string& name, const std::string& help, std::uint64_t value, labels with = {}) {
    add(name, help, prometheus::MetricType::Counter, std::move(with)).counter.value = static_cast<double>(value);
  }
  void histogram(const std::string& name, const std::string& help, prometheus::ClientMetric::Histogram value,
                 labels with = {}) {
    add(name, help, prometheus::MetricType::Histogram, std::move(with)).histogram = std::move(value);
  }
  [[nodiscard]] std::string text() const { return prometheus::TextSerializer().Serialize(all_); }

 private:
  prometheus::ClientMetric& add(const std::string& name, const std::string& help, prometheus::MetricType type,
                                labels with) {
    auto family = std::find_if(all_.begin(), all_.end(), [&name](const auto& each) { return each.name == name; });
    if (family == all_.end()) family = all_.insert(family, {name, help, type, {}});
    prometheus::ClientMetric& metric = family->metric.emplace_back();
    metric.label = std::move(with);
    return metric;
  }

  std::vector<prometheus::MetricFamily> all_;
};

}  // namespace lockstep::examples
